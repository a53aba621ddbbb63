package run

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"syscall"
)

// Follow runs a program that only reads and has no end, and passes each line of its output, which must be shorter than 64 KiB, to
// each. It kills the program when ctx ends, and always returns an error. The Timeout of cmd does not apply.
func (e *Exec) Follow(ctx context.Context, cmd Cmd, each func(line []byte)) error {
	path, err := e.lookup(cmd.Name, cmd.InstalledIn)
	if err != nil {
		return &NotFoundError{Name: cmd.Name, Err: err}
	}
	ctx, kill := context.WithCancel(ctx)
	defer kill()
	child := exec.CommandContext(ctx, path, cmd.Args...)
	child.Env = e.env
	child.Dir = "/"
	child.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	out, err := child.StdoutPipe()
	if err != nil {
		return fmt.Errorf("cannot run %s: %w", cmd.Name, err)
	}
	closeInherited()
	if err := child.Start(); err != nil {
		return &NotFoundError{Name: cmd.Name, Err: err}
	}

	lines := bufio.NewScanner(out)
	for lines.Scan() {
		each(lines.Bytes())
	}
	kill()
	return errors.Join(fmt.Errorf("the output of %s has ended", cmd.Name), lines.Err(), child.Wait())
}
