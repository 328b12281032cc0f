package watchdog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// helperName is the name under which this program runs as the helper.
const helperName = "millrace-watchdog"

// Watchdog guards one process group. It belongs to one goroutine, but others may call Extend.
type Watchdog struct {
	helper    *exec.Cmd
	deadlines io.Writer
	// trigger is the reading end of a pipe that the helper holds open.
	trigger *os.File
}

// Start returns when the kernel will kill the process group at the deadline. The group also ends
// with the calling process.
func Start(group int, deadline time.Time) (*Watchdog, error) {
	w := &Watchdog{helper: &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{helperName, strconv.Itoa(group)}, Env: []string{"GOMAXPROCS=1"},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true}, // a terminal's signals are for the node
	}}
	trigger, output, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("cannot create the watchdog's pipe: %w", err)
	}
	w.trigger, w.helper.ExtraFiles = trigger, []*os.File{output}
	confirmation, err := w.helper.StdoutPipe()
	if err == nil {
		w.deadlines, err = w.helper.StdinPipe()
	}
	if err == nil {
		err = w.helper.Start()
	}
	_ = output.Close()
	if err != nil {
		_ = trigger.Close()
		return nil, fmt.Errorf("cannot start the watchdog: %w", err)
	}
	w.Extend(deadline)
	if err := w.arm(group, confirmation); err != nil {
		w.Close()
		return nil, fmt.Errorf("cannot arm the watchdog: %w", err)
	}
	return w, nil
}

func (w *Watchdog) arm(group int, confirmation io.Reader) error {
	if _, err := confirmation.Read(make([]byte, 1)); err != nil {
		return err
	}
	settings := [][2]int{{unix.F_SETOWN, -group}, {unix.F_SETSIG, int(unix.SIGKILL)}, {unix.F_SETFL, unix.O_ASYNC}}
	for _, set := range settings {
		if _, err := unix.FcntlInt(w.trigger.Fd(), set[0], set[1]); err != nil {
			return err
		}
	}
	if w.Fired() {
		return os.ErrDeadlineExceeded
	}
	return nil
}

// Extend moves the deadline, unless the watchdog has fired.
func (w *Watchdog) Extend(deadline time.Time) {
	// The clock is read first, so that a pause between the readings makes the deadline earlier.
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &now)
	at := max(now.Nano()+int64(time.Until(deadline)), 1) // 0 would disarm the timer
	_, _ = w.deadlines.Write(binary.NativeEndian.AppendUint64(nil, uint64(at)))
}

// Fired reports whether the watchdog has killed the group.
func (w *Watchdog) Fired() bool {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(w.trigger.Fd())}}, 0)
		if !errors.Is(err, unix.EINTR) {
			return n > 0
		}
	}
}

// Close ends the helper, which kills the rest of the group.
func (w *Watchdog) Close() {
	_ = w.helper.Process.Kill()
	_ = w.helper.Wait()
	_ = w.trigger.Close()
}

// The helper ends here, before the rest of the program is initialized.
func init() {
	if len(os.Args) == 2 && os.Args[0] == helperName {
		if group, err := strconv.Atoi(os.Args[1]); err == nil && group > 1 {
			followDeadlines(group)
		}
		os.Exit(1) //nolint:forbidigo // it is another process's main
	}
}

// followDeadlines sets the helper's timer to each deadline on its input. It confirms the first one.
func followDeadlines(group int) {
	event := struct { // struct sigevent, with SIGEV_SIGNAL
		_      uintptr
		signal int32
		_      [56]byte
	}{signal: int32(unix.SIGKILL)}
	var timer int32
	_, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_BOOTTIME,
		uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&timer)))
	var at [8]byte
	for first := true; errno == 0; first = false {
		if _, err := io.ReadFull(os.Stdin, at[:]); err != nil {
			_ = unix.Kill(-group, unix.SIGKILL) // the node has died, and the trigger with it
			return
		}
		spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(binary.NativeEndian.Uint64(at[:])))}
		_, _, errno = unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(timer), unix.TIMER_ABSTIME,
			uintptr(unsafe.Pointer(&spec)), 0, 0, 0)
		if first && errno == 0 {
			_, _ = os.Stdout.Write([]byte{1})
		}
	}
}
