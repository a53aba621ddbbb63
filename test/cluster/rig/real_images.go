package rig

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"

	"virtlvm/internal/base/run"
)

// The UUID and the value of the secret of encrypted disks, and the same as an object for qemu-img.
const (
	DiskSecret     = "11111111-2222-3333-4444-555555555555"
	DiskPassphrase = "open-sesame"
	KeyObject      = "secret,id=s,data=" + DiskPassphrase
)

// RealImages runs the real qemu-img on the files behind the devices of kvm-a. Only active volumes can be opened.
type RealImages struct {
	Rig *Rig
	// Driver is QEMU's driver for vg_san/vm1: "raw", "luks" or "qcow2".
	Driver  string
	Pivoted func()
}

// Run implements run.Runner.
func (q *RealImages) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	if cmd.Name != "qemu-img" {
		return q.Rig.A.LVM.Runner().Run(ctx, cmd)
	}
	var stdout, stderr bytes.Buffer
	code := q.exec(cmd.Argv(), &stdout, &stderr)
	res := run.Result{Stdout: stdout.Bytes(), Stderr: stderr.Bytes(), ExitCode: code}
	if code != 0 {
		return res, &run.ExitError{Argv: cmd.Argv(), ExitCode: code, Stderr: stderr.String()}
	}
	return res, nil
}

var devicePath = regexp.MustCompile(`/dev/vg_\w+/[\w.-]+`)

func (q *RealImages) exec(argv []string, stdout, stderr io.Writer) int {
	assert.NotContains(q.Rig.T, strings.Join(argv, " "), DiskPassphrase)
	sizes := map[string]int64{}
	args := slices.Clone(argv[1:])
	for i, arg := range args {
		if argv[i] == "-b" { // stored in the header
			continue
		}
		arg = strings.NewReplacer("host_device", "file", "none", "unsafe").Replace(arg)
		args[i] = devicePath.ReplaceAllStringFunc(arg, func(path string) string {
			if info, err := os.Stat(q.Rig.A.Dir + path); err == nil {
				sizes[q.Rig.A.Dir+path] = info.Size()
			}
			return q.Rig.A.Dir + path
		})
	}
	cmd := exec.Command(argv[0], args...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	links := map[string]string{}
	for path := range sizes {
		links[path], _ = os.Readlink(path)
	}
	_ = cmd.Run()
	for path, size := range sizes {
		_ = os.Symlink(links[path], path) // a failed create unlinks a file, but not a device
		q.KeepSize(path, size)
	}
	return cmd.ProcessState.ExitCode()
}

// KeepSize makes a file behave like a device, which neither grows nor shrinks.
func (q *RealImages) KeepSize(path string, size int64) {
	info, err := os.Stat(path)
	if !assert.NoError(q.Rig.T, err) || info.Size() == size { // a truncation would change the time of a backing file
		return
	}
	assert.LessOrEqual(q.Rig.T, info.Size(), size, "the image does not fit into its volume")
	assert.NoError(q.Rig.T, os.Truncate(path, size))
}

// QEMUTool runs qemu-img or qemu-io and returns its output.
func QEMUTool(t *testing.T, argv ...string) []byte {
	t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	require.NoError(t, err, "%q: %s", argv, out)
	return out
}

// ImageInfo is what the real qemu-img reports of an image.
type ImageInfo struct {
	Size        int64  `json:"virtual-size"`
	ClusterSize int    `json:"cluster-size"`
	Backing     string `json:"backing-filename"`
	Encrypted   bool
	Snapshots   []struct{ Name string }
	Specific    struct {
		Data struct{ Bitmaps []struct{ Name string } }
	} `json:"format-specific"`
}

// File returns the file behind a device, and any other path unchanged.
func (q *RealImages) File(path string) string {
	if devicePath.MatchString(path) {
		return q.Rig.Data(strings.TrimPrefix(path, "/dev/"))
	}
	return path
}

// Open returns the --image-opts of an image and the raw backing image that its header names.
func (q *RealImages) Open(path, driver string) (opts string, info ImageInfo) {
	require.NoError(q.Rig.T, json.Unmarshal(QEMUTool(q.Rig.T, "qemu-img", "info", "--output=json", "-f", driver, q.File(path)), &info))
	opts = "driver=" + driver + ",file.filename=" + q.File(path)
	if info.Encrypted {
		opts += map[string]string{"luks": ",key-secret=s", "qcow2": ",encrypt.key-secret=s"}[driver]
	}
	if info.Backing != "" {
		opts += ",backing.driver=raw,backing.file.filename=" + q.File(info.Backing)
	}
	return opts, info
}

// blockJob copies vg_san/vm1 into an image that the command has prepared, as QEMU does.
func (q *RealImages) blockJob(to string, bitmaps bool) ImageInfo {
	source, from := q.Open("/dev/vg_san/vm1", q.Driver)
	target, info := q.Open(to, q.Driver)
	assert.Equal(q.Rig.T, from.Size, info.Size, "QEMU refuses a target of another size")
	argv := []string{"qemu-img", "convert", "-n", "--object", KeyObject, "--image-opts", source, "--target-image-opts", target}
	if bitmaps && len(from.Specific.Data.Bitmaps) > 0 {
		argv = append(argv, "--bitmaps")
	}
	if stat, err := os.Stat(q.File(to)); err == nil && q.File(to) != to {
		defer q.KeepSize(q.File(to), stat.Size())
	}
	QEMUTool(q.Rig.T, argv...)
	return info
}

// mirror runs a block copy. Its result replaces the fake libvirt's byte copy after the pivot.
func (q *RealImages) mirror(to string) {
	q.blockJob(to, true)
	result := q.Rig.Content(strings.TrimPrefix(to, "/dev/"))
	q.Pivoted = func() { assert.NoError(q.Rig.T, os.WriteFile(q.File(to), result, 0o600)) }
}

func (q *RealImages) backup(doc string) int {
	var backup libvirtxml.DomainBackup
	require.NoError(q.Rig.T, backup.Unmarshal(doc))
	target := backup.Push.Disks.Disks[0].Target
	info := q.blockJob(target.Block.Dev, false)
	assert.Equal(q.Rig.T, info.Encrypted, target.Encryption != nil && target.Encryption.Engine == "qemu",
		"libvirt needs the secret of the target")
	return 0
}
