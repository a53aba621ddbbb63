package main

import (
	"context"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/disk/hostfile"
)

// devicePath matches a volume. All volume groups of the demo have this prefix.
var devicePath = regexp.MustCompile(`/dev/vg_\w+/[\w.+-]+`)

// runTool runs a program with the files behind the devices in its arguments. Like devices, they keep their sizes.
func runTool(ctx context.Context, root string, argv []string) int {
	forFiles := strings.NewReplacer(root+"/dev/", "/dev/", "host_device", "file", `"direct":true`, `"direct":false`)
	cmd, sizes := exec.CommandContext(ctx, argv[0]), map[string]int64{}
	for i, arg := range argv[1:] {
		switch argv[i] {
		case "-b", "-B": // stored in the header
		case "-t", "-T":
			arg = "unsafe"
		default:
			arg = devicePath.ReplaceAllStringFunc(forFiles.Replace(arg), func(path string) string {
				if info, err := os.Stat(root + path); err == nil {
					sizes[root+path] = info.Size()
				}
				return root + path
			})
		}
		cmd.Args = append(cmd.Args, arg)
	}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Cancel, cmd.SysProcAttr = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	_ = cmd.Run() // the exit code tells
	for path, size := range sizes {
		if info, err := os.Stat(path); err == nil && info.Size() < size && os.Truncate(path, size) != nil {
			return 1
		}
	}
	return cmd.ProcessState.ExitCode()
}

// devices implements step.Devices.
type devices struct{ root string }

// exec runs a program of the host without Landlock, which would deny access to the files behind the devices.
func (d devices) exec(ctx context.Context, argv []string, stdout, stderr io.Writer) int {
	code, err := (&hostfile.FS{Tools: []string{d.root + "/bin"}}).Run(ctx, nil, argv, stdout, stderr)
	if err != nil && ctx.Err() == nil { // qemu-storage-daemon ends by cancellation
		_, _ = io.WriteString(stderr, err.Error())
		return 1
	}
	return code
}

func (d devices) Verify(path, _ string) error {
	_, err := os.Stat(d.root + path)
	return err
}

func (d devices) Open(path, _ string) (step.Device, error) {
	f, err := os.OpenFile(d.root+path, os.O_RDWR, 0)
	return device{f}, err
}

type device struct{ *os.File }

func (d device) Zero(offset, length int64) error { return d.Discard(offset, length) }

func (d device) Discard(offset, length int64) error {
	return unix.Fallocate(int(d.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length)
}
