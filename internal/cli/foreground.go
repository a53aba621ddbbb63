package cli

import (
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// runInForeground runs a child in this process group and forwards signals to it until it exits.
func runInForeground(child *exec.Cmd) (syscall.WaitStatus, error) {
	forwarded := []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2}
	signals := make(chan os.Signal, len(forwarded))
	for _, s := range forwarded {
		if !signal.Ignored(s) { // nohup must apply to the child too
			signal.Notify(signals, s)
		}
	}
	defer close(signals)
	defer signal.Stop(signals)
	if err := child.Start(); err != nil {
		return 0, err
	}
	go func() {
		for s := range signals {
			if !fromKeyboard(s) {
				_ = child.Process.Signal(s) //nolint:errcheck // fails only if the child has exited
			}
		}
	}()
	if err := child.Wait(); child.ProcessState == nil {
		return 0, err
	}
	status, _ := child.ProcessState.Sys().(syscall.WaitStatus)
	return status, nil
}

// fromKeyboard reports whether the terminal can have sent a signal, in which case the child has received it too.
func fromKeyboard(s os.Signal) bool {
	if s != unix.SIGINT && s != unix.SIGQUIT {
		return false
	}
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer func() { _ = tty.Close() }()
	group, err := unix.IoctlGetUint32(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && int(group) == unix.Getpgrp()
}

// exitLike passes on the status of a child. A shell aborts its script after Ctrl-C only if this process dies of SIGINT.
func exitLike(status syscall.WaitStatus) error {
	if !status.Signaled() {
		return exitStatus{code: status.ExitStatus()}
	}
	if status.Signal() == unix.SIGINT {
		signal.Reset(unix.SIGINT)
		runtime.LockOSThread()
		_ = unix.Tgkill(unix.Getpid(), unix.Gettid(), unix.SIGINT) //nolint:errcheck // if it is ignored, the exit code remains
	}
	return exitStatus{code: exitSignalBase + int(status.Signal())}
}
