package watchdog

import (
	"io"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

func TestKillsGroup(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		lease time.Duration
		event func(w *Watchdog, group int)
	}{
		"all processes are frozen": {2 * time.Second, func(w *Watchdog, group int) {
			_ = w.helper.Process.Signal(syscall.SIGSTOP)
			_ = syscall.Kill(-group, syscall.SIGSTOP)
		}},
		"the deadline moves": {time.Hour, func(w *Watchdog, _ int) { w.Extend(time.Now()) }},
		"the node dies": {time.Hour, func(w *Watchdog, _ int) {
			_ = w.trigger.Close()
			_ = w.deadlines.(io.Closer).Close()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), "sh", "-c", "(sleep 30; echo survived) & wait")
			cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
			output, _ := cmd.StdoutPipe()
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			group := cmd.Process.Pid
			defer time.AfterFunc(30*time.Second, func() { _ = syscall.Kill(-group, syscall.SIGCONT) }).Stop()
			w, err := Start(group, time.Now().Add(c.lease))
			if err != nil {
				t.Fatal(err)
			}
			defer w.Close()
			c.event(w, group)
			if printed, _ := io.ReadAll(output); cmd.Wait() == nil || len(printed) > 0 {
				t.Errorf("the group was not killed, and printed %q", printed)
			}
		})
	}
}
