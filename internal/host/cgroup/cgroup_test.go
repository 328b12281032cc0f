package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

// The files are as Linux writes them, of both versions, seen from the host and from a container.
//
// This package does not use github.com/KimMachineGun/automemlimit, because version 1.0 returns only
// a limit, and not the group's folder. A worker also needs the usage and the kills, to quarantine a
// task that exhausts the memory. That library also ignores memory.high.
func TestMemory(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		files map[string]string
		want  [3]int64 // limit, used, kills
	}{
		"no Linux": {},
		"version 1": {map[string]string{
			"proc/self/cgroup":                                  "4:memory:/pod/c1\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes":        "9223372036854771712\n",
			"sys/fs/cgroup/memory/pod/memory.limit_in_bytes":    "1000000000\n",
			"sys/fs/cgroup/memory/pod/c1/memory.limit_in_bytes": "268435456\n",
			"sys/fs/cgroup/memory/pod/c1/memory.usage_in_bytes": "100000000\n",
			"sys/fs/cgroup/memory/pod/c1/memory.stat":           "cache 5\ntotal_inactive_file 40000000\n",
			"sys/fs/cgroup/memory/pod/c1/memory.oom_control":    "oom_kill_disable 0\nunder_oom 0\noom_kill 3\n",
		}, [3]int64{268435456, 60000000, 3}},
		"version 2, the slice is tighter": {map[string]string{
			"proc/self/cgroup": "0::/system.slice/millrace.service\n",
			"sys/fs/cgroup/system.slice/millrace.service/memory.max": "max\n", "sys/fs/cgroup/system.slice/memory.max": "500\n",
			"sys/fs/cgroup/system.slice/memory.high": "400\n", "sys/fs/cgroup/system.slice/memory.current": "300\n",
			"sys/fs/cgroup/system.slice/memory.events": "low 0\noom 2\noom_kill 1\n",
		}, [3]int64{400, 300, 1}},
		"a container that sees the host's path": {map[string]string{
			"proc/self/cgroup": "0::/kubepods/pod1/c1\n", "sys/fs/cgroup/memory.max": "700\n",
		}, [3]int64{700, 0, 0}},
		"only systemd's MemoryHigh": {map[string]string{
			"proc/self/cgroup": "0::/svc\n", "sys/fs/cgroup/svc/memory.max": "max\n",
			"sys/fs/cgroup/svc/memory.high": "400\n",
		}, [3]int64{400, 0, 0}},
		"no limit": {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "max\n"}, [3]int64{}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			for file, content := range x.files {
				at := filepath.Join(root, file)
				if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(at, []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			var got [3]int64
			if m := find(root); m != nil {
				got = [3]int64{m.Limit(), m.Used(), m.Kills()}
			}
			if got != x.want {
				t.Errorf("%v, want %v", got, x.want)
			}
		})
	}
}
