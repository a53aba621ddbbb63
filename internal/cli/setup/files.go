package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"virtlvm/internal/base/atomicfile"
)

// read returns the content of a file, or "" if it does not exist.
func (h *Host) read(name string) (string, error) {
	data, err := os.ReadFile(h.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(data), err
}

// addEdit plans to replace the content of a file. The step fails if the file has changed in the meantime.
func (p *planner) addEdit(name, before, after string, details ...string) {
	if before == after {
		return
	}
	verb := "Create "
	if p.exists(name) {
		verb = "Edit "
	}
	p.add(verb+name, func(context.Context) error { return p.replace(name, before, after, 0o644) }, details...)
}

// replace backs up a file and replaces it atomically. It follows symbolic links and preserves the owner and
// permissions; mode applies only to a new file.
func (h *Host) replace(name, before, after string, mode fs.FileMode) error {
	switch current, err := h.read(name); {
	case err != nil || current == after:
		return err
	case current != before:
		return fmt.Errorf("%s was modified after setup read it", name)
	}
	path := h.path(name)
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		// Whoever may read the file may also search its directory.
		if err := os.MkdirAll(filepath.Dir(path), mode|mode&0o444>>2); err != nil {
			return err
		}
		return atomicfile.WriteOwned(path, []byte(after), mode, -1, -1)
	}
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	var stat syscall.Stat_t
	if err := syscall.Stat(path, &stat); err != nil {
		return fmt.Errorf("cannot read the owner of %s: %w", name, err)
	}
	if stat.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return fmt.Errorf("%s is not a regular file", name)
	}
	mode, uid, gid := fs.FileMode(stat.Mode).Perm(), int(stat.Uid), int(stat.Gid)
	backup := name + ".virtlvm-backup"
	for n := 2; h.exists(backup); n++ {
		backup = fmt.Sprintf("%s.virtlvm-backup.%d", name, n)
	}
	if err := atomicfile.WriteOwned(h.path(backup), []byte(before), mode, uid, gid); err != nil {
		return fmt.Errorf("cannot back up %s: %w", name, err)
	}
	h.Log("Saved a backup as " + backup)
	return atomicfile.WriteOwned(path, []byte(after), mode, uid, gid)
}

// lineEnding returns the line ending that text uses.
func lineEnding(text string) string {
	if strings.Contains(text, "\r\n") {
		return "\r\n"
	}
	return "\n"
}

func appendLines(text string, lines ...string) string {
	eol := lineEnding(text)
	if text != "" && !strings.HasSuffix(text, "\n") {
		text += eol
	}
	return text + strings.Join(lines, eol) + eol
}
