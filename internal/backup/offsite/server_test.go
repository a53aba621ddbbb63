package offsite_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/backup/offsite"
	"virtlvm/internal/backup/rclone"
)

// server gives many remotes the same two rclone processes, because starting one for each listing would take most of the time.
// Transfers use a session, and listings use the code of lsjson through rclone's remote control.
type server struct {
	session *rclone.Session
	control string // URL
	root    string // of the stored files
	suffix  string // of their names
}

// obscured is a password as rclone stores it. Any 22 or more characters of base64 are one.
const obscured = "cGFzc3dvcmQgb2YgdGhlIHRlc3Rz"

// cryptRemote leaves the names readable, so that a test finds the files to damage.
func cryptRemote(t *testing.T, dir, password string) rclone.Remote {
	r := rclone.Remote{Path: "safe:", Config: t.TempDir() + "/rclone.conf"}
	text := fmt.Sprintf("[safe]\ntype = crypt\nremote = %s\nfilename_encryption = off\npassword = %s\n", dir, password)
	require.NoError(t, os.WriteFile(r.Config, []byte(text), 0o600))
	return r
}

func newServer(t *testing.T, crypt bool) *server {
	s := &server{root: t.TempDir()}
	remote := rclone.Remote{Path: s.root, Config: os.DevNull}
	if crypt {
		remote = cryptRemote(t, s.root, obscured)
		s.suffix = ".bin"
	}
	var err error
	s.session, err = remote.Open(t.Context())
	require.NoError(t, err)
	t.Cleanup(s.session.Close)

	password := rand.Text()
	cmd := exec.CommandContext(t.Context(), "rclone", "rcd", "--config="+remote.Config, "--rc-addr=127.0.0.1:0", "--rc-user=test")
	cmd.Env = []string{"RCLONE_RC_PASS=" + password, "HOME=" + t.TempDir(), "GOGC=400"}
	log, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { assert.Error(t, cmd.Wait(), "it is killed") })
	address := make(chan string, 1)
	go func() {
		defer close(address)
		serving := regexp.MustCompile(`Serving remote control on .*(127\.0\.0\.1:\d+)`)
		for lines := bufio.NewScanner(log); lines.Scan(); {
			if match := serving.FindStringSubmatch(lines.Text()); match != nil {
				address <- match[1]
			}
		}
	}()
	listening := <-address
	require.NotEmpty(t, listening)
	s.control = "http://test:" + password + "@" + listening
	return s
}

// farSide is one remote of a server. It implements offsite.Store.
type farSide struct {
	*server
	name, dir string
	// refuses tells whether to fail a "read", "write", "delete" or "flush".
	refuses func(verb, name string) bool
	// changed is called after each write, and with no content after each deletion.
	changed func(name string, content []byte)
}

func (s *server) newRemote(t *testing.T) *farSide {
	f := &farSide{server: s, name: rand.Text(), refuses: func(string, string) bool { return false }, changed: func(string, []byte) {}}
	f.dir = filepath.Join(s.root, f.name)
	t.Cleanup(func() { assert.NoError(t, os.RemoveAll(f.dir)) })
	return f
}

func (f *farSide) address() rclone.Remote {
	return rclone.Remote{Path: path.Join(f.session.Path, f.name), Config: f.session.Config}
}

func (f *farSide) open() offsite.Remote { return offsite.Remote{Store: f, Path: f.address().Path} }

func (f *farSide) list(ctx context.Context, dir, options string) ([]rclone.File, error) {
	body := fmt.Sprintf(`{"fs": %q, "remote": %q, "opt": {%s, "noMimeType": true}}`, f.session.Path, path.Join(f.name, dir), options)
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, f.control+"/operations/list", strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	q.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(q)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var answer struct {
		List  []rclone.File
		Error string
	}
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil {
		return nil, err
	}
	if answer.Error != "" && !strings.Contains(answer.Error, "directory not found") {
		return nil, errors.New(answer.Error)
	}
	for i, file := range answer.List {
		answer.List[i].Path = strings.TrimPrefix(file.Path, f.name+"/")
	}
	return answer.List, nil
}

func (f *farSide) Dirs(ctx context.Context, dir string) ([]rclone.File, error) {
	return f.list(ctx, dir, `"dirsOnly": true`)
}

func (f *farSide) Files(ctx context.Context, dir string) ([]rclone.File, error) {
	f.session.Forget()
	return f.list(ctx, dir, `"filesOnly": true, "recurse": true`)
}

var errRefused = errors.New("the remote refuses")

func (f *farSide) Read(ctx context.Context, file rclone.File, offset, length int64) ([]byte, error) {
	if f.refuses("read", file.Path) {
		return nil, errRefused
	}
	file.Path = path.Join(f.name, file.Path)
	return f.session.Read(ctx, file, offset, length)
}

func (f *farSide) Write(ctx context.Context, name string, size int64, content io.Reader) error {
	if f.refuses("write", name) {
		return errRefused
	}
	written := bytes.NewBuffer(make([]byte, 0, size))
	err := f.session.Write(ctx, path.Join(f.name, name), size, io.TeeReader(content, written))
	if err == nil {
		f.changed(name, written.Bytes())
	}
	return err
}

func (f *farSide) Delete(ctx context.Context, name string) error {
	if f.refuses("delete", name) {
		return errRefused
	}
	err := f.session.Delete(ctx, path.Join(f.name, name))
	if err == nil {
		f.changed(name, nil)
	}
	return err
}

func (f *farSide) Flush() error {
	if f.refuses("flush", "") {
		return errors.New("the flush has failed")
	}
	return nil
}

// rot changes the byte at an offset, which wraps around the end of the file.
func rot(t *testing.T, file string, offset int) {
	data, err := os.ReadFile(file)
	require.NoError(t, err)
	data[(offset+len(data))%len(data)]++
	require.NoError(t, os.WriteFile(file, data, 0o600))
}

// withAndWithoutCrypt runs a test on both kinds of servers.
func withAndWithoutCrypt(t *testing.T, test func(*testing.T, *server)) {
	t.Parallel()
	for name, crypt := range map[string]bool{"plain": false, "crypt": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newServer(t, crypt))
		})
	}
}
