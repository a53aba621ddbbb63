package pki

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"virtlvm/internal/base/atomicfile"
)

// mark puts a line before the content of a file, which readers of PEM skip. Its checksum tells a file of virtlvm from one that
// somebody has edited. packaging/deb/postrm knows the line too.
func mark(content []byte) []byte {
	return fmt.Appendf(nil, "# Written by virtlvm, version 1, SHA-256 %x\n%s", sha256.Sum256(content), content)
}

// origin says who has written a file.
type origin int

const (
	absent origin = iota
	ours
	damaged // it has neither a valid mark nor anything that QEMU could use
	foreign // also a file that cannot be read, or that a later release has written
)

// readMarked returns the origin of a file, and the content of one that is ours.
func readMarked(path string) (origin, []byte) {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return absent, nil
	}
	if err != nil || !info.Mode().IsRegular() {
		return foreign, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return foreign, nil
	}

	_, content, _ := bytes.Cut(text, []byte("\n"))
	if bytes.Equal(text, mark(content)) {
		return ours, content
	}
	if bytes.Contains(text, []byte("-----END ")) {
		return foreign, nil
	}
	return damaged, nil
}

func originOf(path string) origin {
	found, _ := readMarked(path)
	return found
}

// access is the owner and the mode of a file.
type access struct {
	uid, gid int
	mode     fs.FileMode
}

func accessOf(path string) (access, error) {
	info, err := os.Stat(path)
	if err != nil {
		return access{}, err
	}
	owner := info.Sys().(*syscall.Stat_t)
	return access{uid: int(owner.Uid), gid: int(owner.Gid), mode: info.Mode().Perm()}, nil
}

func publicAccess() access { return access{uid: os.Geteuid(), gid: os.Getegid(), mode: 0o644} }

// keyAccess lets only QEMU's user and group read a key. libvirt gives them its directory of saved guests whenever it starts.
func (h Host) keyAccess() access {
	qemu, err := accessOf(h.path("/var/lib/libvirt/qemu/save"))
	if err != nil { // libvirt has never run
		qemu = publicAccess()
	}
	qemu.mode = 0o440
	return qemu
}

// writeMarked gives a file its content and access, unless it has them or is foreign.
func writeMarked(path string, content []byte, want access) error {
	found, present := readMarked(path)
	if found == foreign {
		return nil
	}
	if found == ours && bytes.Equal(present, content) {
		if have, err := accessOf(path); err == nil && have == want {
			return nil
		}
	}
	if err := atomicfile.WriteOwned(path, mark(content), want.mode, want.uid, want.gid); err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}

// removeMarked removes those of QEMU's files in a directory that are ours.
func removeMarked(dir string) error {
	for _, name := range qemuFiles() {
		path := filepath.Join(dir, name)
		if originOf(path) != ours {
			continue
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// makeDir creates a directory and its missing parents so that QEMU can enter them, whatever the umask.
func makeDir(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o700); err != nil {
		return err
	}
	return os.Chmod(path, 0o755) //nolint:gosec // the keys have modes of their own
}
