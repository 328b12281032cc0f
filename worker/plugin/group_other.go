//go:build !linux

package plugin

import (
	"os/exec"
	"syscall"

	"github.com/millrace/millrace/connectors/configdef"
)

// ownGroup puts the command into a process group of its own. Only Linux can also tie its life to the worker's; elsewhere the function
// notices the end of its standard input.
func ownGroup(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

func yield(*exec.Cmd) bool { return true }

var errLinux = configdef.Errorf("function.user, function.cpu.max, %s and %s only work on Linux",
	configdef.Ref("function.files.max"), configdef.Ref("function.processes.max"))

func asUser(*exec.Cmd, *identity) error { return errLinux }

func wrap(_ *exec.Cmd, l Limits) error {
	if l.CPU > 0 || l.Files > 0 || l.Processes > 0 {
		return errLinux
	}
	return nil
}

func terminate(cmd *exec.Cmd) { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }

func killAll(cmd *exec.Cmd, _ []proc) { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

func stand(*exec.Cmd, []proc, bool) {}
