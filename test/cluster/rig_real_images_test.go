package cluster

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

const (
	diskSecret     = "11111111-2222-3333-4444-555555555555"
	diskPassphrase = "open-sesame"
	keyObject      = "secret,id=s,data=" + diskPassphrase
)

// realImages runs the real qemu-img on the files behind the devices of kvm-a. Only active volumes can be opened.
type realImages struct {
	r *rig
	// driver is QEMU's driver for vg_san/vm1: "raw", "luks" or "qcow2".
	driver  string
	pivoted func()
}

func (q *realImages) Run(ctx context.Context, cmd run.Cmd) (run.Result, error) {
	if cmd.Name != "qemu-img" {
		return q.r.a.LVM.Runner().Run(ctx, cmd)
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

func (q *realImages) exec(argv []string, stdout, stderr io.Writer) int {
	assert.NotContains(q.r.t, strings.Join(argv, " "), diskPassphrase)
	sizes := map[string]int64{}
	args := slices.Clone(argv[1:])
	for i, arg := range args {
		if argv[i] == "-b" { // stored in the header
			continue
		}
		arg = strings.NewReplacer("host_device", "file", "none", "unsafe").Replace(arg)
		args[i] = devicePath.ReplaceAllStringFunc(arg, func(path string) string {
			if info, err := os.Stat(q.r.a.dir + path); err == nil {
				sizes[q.r.a.dir+path] = info.Size()
			}
			return q.r.a.dir + path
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
		q.keepSize(path, size)
	}
	return cmd.ProcessState.ExitCode()
}

// keepSize makes a file behave like a device, which neither grows nor shrinks.
func (q *realImages) keepSize(path string, size int64) {
	if info, err := os.Stat(path); assert.NoError(q.r.t, err) {
		assert.LessOrEqual(q.r.t, info.Size(), size, "the image does not fit into its volume")
	}
	assert.NoError(q.r.t, os.Truncate(path, size))
}

// qemuTool runs qemu-img or qemu-io and returns its output.
func qemuTool(t *testing.T, argv ...string) []byte {
	t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	require.NoError(t, err, "%q: %s", argv, out)
	return out
}

// imageInfo is what the real qemu-img reports of an image.
type imageInfo struct {
	Size        int64  `json:"virtual-size"`
	ClusterSize int    `json:"cluster-size"`
	Backing     string `json:"backing-filename"`
	Encrypted   bool
	Snapshots   []struct{ Name string }
	Specific    struct {
		Data struct{ Bitmaps []struct{ Name string } }
	} `json:"format-specific"`
}

func (q *realImages) file(path string) string {
	if devicePath.MatchString(path) {
		return q.r.data(strings.TrimPrefix(path, "/dev/"))
	}
	return path
}

// open returns the --image-opts of an image and the raw backing image that its header names.
func (q *realImages) open(path, driver string) (opts string, info imageInfo) {
	require.NoError(q.r.t, json.Unmarshal(qemuTool(q.r.t, "qemu-img", "info", "--output=json", "-f", driver, q.file(path)), &info))
	opts = "driver=" + driver + ",file.filename=" + q.file(path)
	if info.Encrypted {
		opts += map[string]string{"luks": ",key-secret=s", "qcow2": ",encrypt.key-secret=s"}[driver]
	}
	if info.Backing != "" {
		opts += ",backing.driver=raw,backing.file.filename=" + q.file(info.Backing)
	}
	return opts, info
}

// blockJob copies vg_san/vm1 into an image that the command has prepared, as QEMU does.
func (q *realImages) blockJob(to string, bitmaps bool) imageInfo {
	source, from := q.open("/dev/vg_san/vm1", q.driver)
	target, info := q.open(to, q.driver)
	assert.Equal(q.r.t, from.Size, info.Size, "QEMU refuses a target of another size")
	argv := []string{"qemu-img", "convert", "-n", "--object", keyObject, "--image-opts", source, "--target-image-opts", target}
	if bitmaps && len(from.Specific.Data.Bitmaps) > 0 {
		argv = append(argv, "--bitmaps")
	}
	if stat, err := os.Stat(q.file(to)); err == nil && q.file(to) != to {
		defer q.keepSize(q.file(to), stat.Size())
	}
	qemuTool(q.r.t, argv...)
	return info
}

// mirror runs a block copy. Its result replaces the fake libvirt's byte copy after the pivot.
func (q *realImages) mirror(to string) {
	q.blockJob(to, true)
	result := q.r.content(strings.TrimPrefix(to, "/dev/"))
	q.pivoted = func() { assert.NoError(q.r.t, os.WriteFile(q.file(to), result, 0o600)) }
}

func (q *realImages) backup(doc string) int {
	var backup libvirtxml.DomainBackup
	require.NoError(q.r.t, backup.Unmarshal(doc))
	target := backup.Push.Disks.Disks[0].Target
	info := q.blockJob(target.Block.Dev, false)
	assert.Equal(q.r.t, info.Encrypted, target.Encryption != nil && target.Encryption.Engine == "qemu", "libvirt needs the secret of the target")
	return 0
}
