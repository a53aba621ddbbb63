package guestfiles

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/guestfs"
)

// directory is an Appliance with a local directory as its file system /dev/sda. The suite "files" has the real one.
type directory struct {
	Appliance
	root     string
	mirrored bool     // /dev/sdb has the same files
	forged   []string // further entries of each directory
	short    string   // a file whose last byte is lost
}

func (*directory) Launch([]guestfs.Drive, int) error      { return nil }
func (*directory) Devices() ([]string, error)             { return nil, nil }
func (*directory) Label(string) (string, error)           { return "", nil }
func (*directory) ActivateLVM() error                     { return nil }
func (*directory) UnmountAll() error                      { return nil }
func (*directory) Tags(string) (map[string]string, error) { return map[string]string{}, nil }

func (*directory) Attributes(string) (map[string]string, error) {
	return map[string]string{"user.a=b": "\x00\xff"}, nil
}
func (d *directory) Target(path string) (string, error) { return os.Readlink(d.root + path) }

func (*directory) Filesystems() (map[string]string, error) {
	return map[string]string{"/dev/sda": "ext4", "/dev/sdb": "xfs", "/dev/sdc": "swap"}, nil
}

func (d *directory) Mount(device, _ string) error {
	if device != "/dev/sda" && !d.mirrored {
		return syscall.ENODEV
	}
	return nil
}

func (d *directory) Resolve(path string) (string, error) {
	resolved, err := filepath.EvalSymlinks(d.root + path)
	return strings.TrimPrefix(resolved, d.root), err
}

func (d *directory) Stat(path string) (guestfs.Stat, error) {
	var s syscall.Stat_t
	err := syscall.Lstat(d.root+path, &s)
	return guestfs.Stat{Inode: int64(s.Ino), Links: int64(s.Nlink), Mode: int64(s.Mode), Size: s.Size, Seconds: 1 << 40}, err
}

func (d *directory) Stats(dir string, names []string) (stats []guestfs.Stat, _ error) {
	for _, name := range names {
		stat, err := d.Stat(dir + "/" + name)
		if err != nil {
			return nil, err
		}
		stats = append(stats, stat)
	}
	return stats, nil
}

func (d *directory) Names(dir string) (names []string, _ error) {
	entries, err := os.ReadDir(d.root + dir)
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return append(names, d.forged...), err
}

func (d *directory) Download(path string, to io.Writer) error {
	content, err := os.ReadFile(d.root + path)
	if err != nil {
		return err
	}
	if path == d.short {
		content = content[:len(content)-1]
	}
	_, err = to.Write(content)
	return err
}

func openFiles(t *testing.T, files map[string]string) (Client, *directory) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	for path, content := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(root+path), 0o700))
		require.NoError(t, os.WriteFile(root+path, []byte(content), 0o600))
	}
	require.NoError(t, errors.Join(os.MkdirAll(root+"/etc", 0o700), os.Mkdir(root+"/bin", 0o700), os.WriteFile(root+"/etc/hosts", nil, 0o600)))
	d := &directory{root: root}
	near, far := net.Pipe()
	served := make(chan error)
	go func() { served <- (&Reader{Appliance: d}).Serve(far, far) }()
	t.Cleanup(func() { assert.NoError(t, errors.Join(near.Close(), <-served)) })
	// A pipe has no buffer for the newline after a request.
	c := Client{Conn: trimmedWrites{near}}
	_, err = c.Open(nil)
	require.NoError(t, err)
	return c, d
}

type trimmedWrites struct{ net.Conn }

func (w trimmedWrites) Write(data []byte) (int, error) { return w.Conn.Write(bytes.TrimSpace(data)) }

func members(t *testing.T, c Client, paths ...api.GuestPath) (all []string) {
	var archive bytes.Buffer
	require.NoError(t, c.Extract(api.FilesExtractRequest{Paths: paths}, &archive))
	for in := tar.NewReader(&archive); ; {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return all
		}
		require.NoError(t, err)
		assert.Equal(t, "\x00\xff", header.PAXRecords["SCHILY.xattr.user.a%3Db"])
		content, err := io.ReadAll(in)
		require.NoError(t, err)
		all = append(all, header.Name+"|"+header.Linkname+"|"+string(content))
	}
}

func TestNamesStayNames(t *testing.T) {
	for _, name := range []string{"a\nb", "...", "<b>", "caf\xe9", "\ufffd", "%2e%2e%2f", "\x1b[2J", strings.Repeat("\xff", 255)} {
		path := api.GuestPath("/" + name + "/" + name)
		c, d := openFiles(t, map[string]string{string(path): "text"})
		listing, err := c.List(api.FilesListRequest{Path: api.GuestPath("/" + name)})
		require.NoError(t, err)
		require.Len(t, listing.Files, 1)
		assert.Equal(t, path, listing.Files[0].Path)
		assert.Equal(t, []string{string(path[1:]) + "||text"}, members(t, c, path))

		d.short = string(path)
		assert.Regexp(t, `^\PC+$`, c.Extract(api.FilesExtractRequest{Paths: []api.GuestPath{path}}, io.Discard).Error())
	}
}

func TestMembersAreUniqueAndNeverBelowALink(t *testing.T) {
	c, d := openFiles(t, map[string]string{"/usr/lib/a": "text", "/usr/lib64": ""})
	require.NoError(t, os.Symlink("usr/lib", d.root+"/lib"))
	require.NoError(t, os.Link(d.root+"/usr/lib/a", d.root+"/usr/lib/b"))
	assert.Equal(t, []string{"lib|usr/lib|", "usr/lib/||", "usr/lib/a||text", "usr/lib/b|usr/lib/a|", "usr/lib64||"},
		members(t, c, "/lib", "/lib/a", "/lib/", "/usr/lib/b", "/lib/../lib64"))
}

func TestRefusalsWriteNothing(t *testing.T) {
	files := map[string]string{
		"/etc/fstab": "UUID=1 /srv/db xfs\ntmpfs /tmp tmpfs\n/dev/sr0 /tmp/cd udf noauto", "/srv/db/x": "", "/tmp/a": "",
	}
	for _, test := range []struct {
		path            api.GuestPath
		filesystem      string
		forged          []string
		mirrored, noBin bool
		want            string
	}{
		{path: "etc", want: "absolute path"},
		{path: "/etc\x00", want: "absolute path"},
		{path: "/none", want: "does not exist"},
		{path: "/srv", want: "absent, locked or unreadable"},
		{path: "/srv/db/x", want: "absent, locked or unreadable"},
		{path: "/srv/db/y/z", want: "absent, locked or unreadable"},
		{path: "/etc", forged: []string{"../etc"}, want: "invalid entry"},
		{path: "/etc", forged: []string{"a"}, want: "invalid entry"},
		{path: "/etc", filesystem: "/dev/sdc", want: "select one of /dev/sda, /dev/sdb with"},
		{path: "/etc", filesystem: "/dev/sdb", want: "cannot mount"},
		{path: "/etc", noBin: true, want: "no operating system"},
		{path: "/etc", mirrored: true, want: "several operating systems"},
	} {
		c, d := openFiles(t, files)
		d.forged = test.forged
		d.mirrored = test.mirrored
		if test.noBin {
			require.NoError(t, os.Remove(d.root+"/bin"))
		}
		var written bytes.Buffer
		err := c.Extract(api.FilesExtractRequest{Filesystem: test.filesystem, Paths: []api.GuestPath{"/tmp", test.path}}, &written)
		require.ErrorContains(t, err, test.want)
		assert.Zero(t, written.Len())
		_, err = c.List(api.FilesListRequest{Filesystem: "/dev/sda", Path: "/srv/db/x"})
		require.NoError(t, err, "the session continues")
	}
}

func TestFailureAfterTheFirstByteEndsTheSession(t *testing.T) {
	c, d := openFiles(t, map[string]string{"/big": strings.Repeat("x", 3*maxPayload)})
	d.short = "/big"
	require.ErrorAs(t, c.Extract(api.FilesExtractRequest{Paths: []api.GuestPath{"/big"}, Content: true}, io.Discard), new(EndedError))
}

func TestRelayWithholdsAnswersAfterAFailedRead(t *testing.T) {
	var answers, passed bytes.Buffer
	require.NoError(t, frame{frameData, []byte("wrong")}.write(&answers))
	require.NoError(t, frame{kind: frameDone}.write(&answers))
	damaged, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, Relay(damaged, &answers, &passed, func() error { return nil }), context.Canceled)
	require.ErrorIs(t, Relay(t.Context(), &answers, &passed, func() error { return syscall.ECONNREFUSED }), syscall.ECONNREFUSED)
	assert.Zero(t, passed.Len())
}

func TestNoDiskIsMountedInPlaceOfAnother(t *testing.T) {
	_, d := openFiles(t, map[string]string{"/etc/fstab": "/dev/sda /data ext4", "/data/x": ""})
	for target, isRefused := range map[string]bool{"sda": false, "sdb": true, "vda": true} {
		r := Reader{Appliance: d, Drives: []guestfs.Drive{{Position: Position(target, []string{"vda", "sda", "sdb"})}}}
		_, err := r.open(nil)
		require.NoError(t, err)
		err = r.extract(api.FilesExtractRequest{Paths: []api.GuestPath{"/data"}}, io.Discard)
		assert.Equal(t, isRefused, err != nil, "%s: %v", target, err)
	}
}

func TestSharedDrivesKeepTheirPositions(t *testing.T) {
	drive := guestfs.Drive{Socket: t.TempDir() + "/socket", Position: guestfs.Position{Virtio: true, Index: 1}}
	require.NoError(t, os.WriteFile(drive.Socket, nil, 0o600))
	var self account
	self.Uid = uint32(os.Getuid())
	self.Gid = uint32(os.Getgid())
	shared, err := self.share([]guestfs.Drive{drive}, t.TempDir())
	require.NoError(t, err)
	assert.Equal(t, drive.Position, shared[0].Position)
}
