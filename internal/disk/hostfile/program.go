package hostfile

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"virtlvm/internal/api"
	"virtlvm/internal/base/run"
)

const firstExtraFD = 3

// SecretRef stands for the file that contains the secret in the arguments of FS.RunWithSecret.
const SecretRef = "/virtlvm-file/secret" //nolint:gosec // a placeholder

// Run runs a program whose arguments contain the Ref of files, and returns its exit code. Cancelling ctx sends it
// SIGTERM. It runs as a user that can open all the files, and keeps root's access to local devices.
func (h *FS) Run(ctx context.Context, files []File, argv []string, stdout, stderr io.Writer) (int, error) {
	return h.RunWithSecret(ctx, files, nil, argv, stdout, stderr)
}

// RunWithSecret is like Run, and passes a secret, unless it is nil, in an anonymous memory file.
func (h *FS) RunWithSecret(ctx context.Context, files []File, secret []byte, argv []string, stdout, stderr io.Writer) (int, error) {
	return h.runUntil(ctx, syscall.SIGTERM, files, secret, argv, stdout, stderr)
}

// RunReadOnly is like RunWithSecret for a program that writes nothing, and cancelling ctx kills it. qemu-nbd forgets a SIGTERM that
// arrives while it opens an image. Later, it would first wait for its reads, which never end while a file server is down.
func (h *FS) RunReadOnly(ctx context.Context, files []File, secret []byte, argv []string, stdout, stderr io.Writer) (int, error) {
	return h.runUntil(ctx, syscall.SIGKILL, files, secret, argv, stdout, stderr)
}

// runUntil sends the signal stop when ctx ends.
func (h *FS) runUntil(
	ctx context.Context, stop syscall.Signal, files []File, secret []byte, argv []string, stdout, stderr io.Writer,
) (int, error) {
	var nodes []*node
	var toDescriptor, toPath []string
	for i, f := range files {
		n, err := bounded(ctx, h, "open", f.Path, func() (*node, error) { return h.open(f) })
		if err != nil {
			return 0, err
		}
		defer n.close()
		name := descriptorName(firstExtraFD + i)
		if h.Exec != nil {
			name = f.Path
		}
		nodes, toDescriptor = append(nodes, n), append(toDescriptor, f.Ref(), name)
		toPath = slices.Insert(toPath, 0, name, f.Path) // longer numbers first
	}
	var secrets []*os.File
	if secret != nil {
		f, err := memoryFile(secret)
		if err != nil {
			return 0, fmt.Errorf("cannot pass a secret to %s: %w", argv[0], err)
		}
		defer f.Close()
		name := descriptorName(firstExtraFD + len(files))
		if h.Exec != nil {
			name = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd())
		}
		secrets, toDescriptor = append(secrets, f), append(toDescriptor, SecretRef, name)
	}
	argv = slices.Clone(argv)
	for i := range argv {
		argv[i] = strings.NewReplacer(toDescriptor...).Replace(argv[i])
	}
	if h.Exec != nil {
		return h.Exec(ctx, argv, stdout, stderr), nil
	}
	cmd, err := h.command(ctx, files, nodes, argv)
	if err != nil {
		return 0, err
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(stop) }
	var messages strings.Builder
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = stdout, &messages, append(cmd.ExtraFiles, secrets...)
	if slices.ContainsFunc(files, func(f File) bool { return f.Untrusted }) {
		err = runConfined(cmd, nodes, volumesIn(argv, files))
	} else {
		err = cmd.Run()
	}
	_, _ = strings.NewReplacer(toPath...).WriteString(stderr, messages.String()) //nolint:errcheck // the exit code reports a failure
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return exit.ExitCode(), nil
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w", argv[0], cmp.Or(ctx.Err(), err))
	}
	return 0, nil
}

func memoryFile(content []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("secret", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "secret")
	if _, err := f.Write(content); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func (h *FS) command(ctx context.Context, files []File, nodes []*node, argv []string) (*exec.Cmd, error) {
	program := argv[0]
	for _, dir := range slices.Backward(h.Tools) {
		if path, err := exec.LookPath(filepath.Join(dir, argv[0])); err == nil {
			program = path
		}
	}
	cmd := exec.CommandContext(ctx, program, argv[1:]...)
	cmd.Dir, cmd.Env = "/", append(os.Environ(), "LC_ALL=C")
	attr := &syscall.SysProcAttr{Chroot: h.Root}
	cmd.SysProcAttr = attr
	for i, n := range nodes {
		cmd.ExtraFiles = append(cmd.ExtraFiles, n.file)
		mode := uint32(unix.R_OK)
		if files[i].temporary() {
			mode |= unix.W_OK
		}
		u, err := bounded(ctx, h, "open", files[i].Path, func() (user, error) {
			return try(h.users(n), func() error { return unix.Faccessat(unix.AT_FDCWD, n.name(), mode, unix.AT_EACCESS) })
		})
		if err != nil {
			return nil, err
		}
		if u != nil && (attr.Credential == nil || files[i].temporary()) {
			attr.Credential, attr.AmbientCaps = u, []uintptr{unix.CAP_DAC_OVERRIDE}
		}
	}
	return cmd, nil
}

// Runner adapts Run for short programs.
func (h *FS) Runner(files ...File) run.Runner { return runner{h, files} }

type runner struct {
	fs    *FS
	files []File
}

func (r runner) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(cmd.Timeout, run.DefaultTimeout))
	defer cancel()
	var stdout, stderr bytes.Buffer
	var code int
	done := make(chan error, 1)
	go func() {
		var err error
		if code, err = r.fs.Run(ctx, r.files, cmd.Argv(), &stdout, &stderr); code != 0 {
			err = &run.ExitError{Argv: []string{cmd.Name}, ExitCode: code, Stderr: stderr.String()}
		}
		done <- err
	}()
	select {
	case err := <-done:
		return run.Result{Stdout: stdout.Bytes(), Stderr: stderr.Bytes(), ExitCode: code}, err
	case <-ctx.Done():
		return run.Result{ExitCode: -1}, api.NewError(api.KindUnknown, cmd.Name+" timed out; check the storage of the image")
	}
}
