package benchio

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"virtlvm/internal/base/model"
)

const (
	// latency is the mean. It varies by half in either direction, so that requests complete out of order, as on a SAN.
	latency = time.Millisecond
	// serveFlag selects the file server. It has its own process, because one that waits for its own FUSE server cannot be killed.
	serveFlag = "-serve-slowly"
)

func TestMain(m *testing.M) {
	if len(os.Args) != 4 || os.Args[1] != serveFlag {
		os.Exit(m.Run())
	}
	if err := serveSlowly(os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// serveSlowly mounts a directory elsewhere until standard input ends.
func serveSlowly(dir, mountPoint string) error {
	root, err := fs.NewLoopbackRoot(dir)
	if err != nil {
		return err
	}
	cached := time.Second
	options := fs.Options{AttrTimeout: &cached, EntryTimeout: &cached, MountOptions: fuse.MountOptions{
		DirectMountStrict: true, DisableXAttrs: true, DisableSplice: true, DisabledCapabilities: fuse.CAP_PASSTHROUGH,
		MaxBackground: 256, MaxWrite: mebibyte,
		ExtraCapabilities: fuse.CAP_ASYNC_DIO, // otherwise a loop device waits for each request before it sends the next
	}}
	server, err := fuse.NewServer(delayed{fs.NewNodeFS(root, &options)}, mountPoint, &options.MountOptions)
	if err != nil {
		return err
	}
	go server.Serve()
	if err := server.WaitMount(); err != nil {
		return err
	}
	fmt.Println("mounted")
	_, _ = io.Copy(io.Discard, os.Stdin)
	return unix.Unmount(mountPoint, unix.MNT_DETACH)
}

// delayed answers each read and write late, and any number of them at once.
type delayed struct{ fuse.RawFileSystem }

// delay does not use Go's timers, which are too coarse.
func delay() {
	left := unix.NsecToTimespec(int64(latency/2 + rand.N(latency)))
	for unix.Nanosleep(&left, &left) != nil {
		continue
	}
}

func (d delayed) Read(cancel <-chan struct{}, in *fuse.ReadIn, buffer []byte) (fuse.ReadResult, fuse.Status) {
	delay()
	return d.RawFileSystem.Read(cancel, in, buffer)
}

// Writev receives every write first.
func (d delayed) Writev(cancel <-chan struct{}, in *fuse.WriteIn, data [][]byte) (uint32, fuse.Status) {
	delay()
	return d.RawFileSystem.Writev(cancel, in, data)
}

// Fallocate is refused, like a LUN that does not offload zeroing.
func (delayed) Fallocate(<-chan struct{}, *fuse.FallocateIn) fuse.Status { return fuse.ENOSYS }

// slowStorage has files and block devices with latency.
type slowStorage struct {
	dir   string // the files, with latency
	quick string // the same files, without it
	sysfs string // the UUIDs of the devices
}

func newSlowStorage(b *testing.B) slowStorage {
	if os.Geteuid() != 0 {
		b.Skip("only root can set up FUSE and loop devices")
	}
	quick, err := os.MkdirTemp("/dev/shm", "virtlvm-bench-")
	require.NoError(b, err)
	b.Cleanup(func() { assert.NoError(b, os.RemoveAll(quick)) })
	s := slowStorage{dir: b.TempDir(), quick: quick, sysfs: b.TempDir()}

	server := exec.Command("/proc/self/exe", serveFlag, s.quick, s.dir)
	server.Stderr = os.Stderr
	in, err := server.StdinPipe()
	require.NoError(b, err)
	out, err := server.StdoutPipe()
	require.NoError(b, err)
	require.NoError(b, server.Start())
	b.Cleanup(func() {
		assert.NoError(b, in.Close())
		assert.NoError(b, server.Wait())
	})
	_, err = bufio.NewReader(out).ReadString('\n')
	require.NoError(b, err)
	return s
}

// volume is a loop device that stands for a logical volume.
type volume struct {
	model.Volume
	device string
	quick  string // its content, without latency
}

// volume turns a file, which need not exist, into a device of a size.
func (s slowStorage) volume(b *testing.B, name string, size int64) volume {
	v := volume{quick: filepath.Join(s.quick, name)}
	tool(b, "truncate", "--size", fmt.Sprint(size), v.quick)
	out, err := exec.Command("losetup", "--find", "--show", "--direct-io=on", filepath.Join(s.dir, name)).CombinedOutput()
	require.NoError(b, err, "%s", out)
	v.device = strings.TrimSpace(string(out))
	b.Cleanup(func() { tool(b, "losetup", "--detach", v.device) })
	v.Volume = model.Volume{VG: ".", LV: filepath.Base(v.device), Size: size, ID: model.VolumeID{LV: name}}

	var st unix.Stat_t
	require.NoError(b, unix.Stat(v.device, &st))
	dir := fmt.Sprintf("%s/dev/block/%d:%d/dm", s.sysfs, unix.Major(st.Rdev), unix.Minor(st.Rdev))
	require.NoError(b, os.MkdirAll(dir, 0o700))
	require.NoError(b, os.WriteFile(dir+"/uuid", []byte(v.ID.DMUUID()), 0o600))
	return v
}
