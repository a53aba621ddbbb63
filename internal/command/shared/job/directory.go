package job

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/atomicfile"
)

// record is job.json.
type record struct {
	BootID  string     `json:"boot_id"`
	Created time.Time  `json:"created"`
	Steps   [][]string `json:"steps"`
	// Phases has an entry for each step. Releases up to 0.1.0-dev-921 wrote none.
	Phases []Step `json:"phases,omitempty"`
}

// directory holds the files of one job.
type directory string

func (d directory) path(name string) string { return filepath.Join(string(d), name) }

// create writes the directory atomically and durably. An existing directory must belong to the same
// job. found contains the steps with resolved program paths.
func (d directory) create(r record, found [][]string) error {
	have, err := d.read()
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case !slices.EqualFunc(have.Steps, r.Steps, slices.Equal):
		return fmt.Errorf("a different job with the same ID exists in %s", d)
	default:
		begun, err := d.begun()
		if err != nil || begun || have.BootID == r.BootID {
			return err
		}
		// The job was created before a reboot and never started.
		if err := os.RemoveAll(string(d)); err != nil {
			return err
		}
	}
	temp := directory(string(d) + ".new")
	if err := errors.Join(os.RemoveAll(string(temp)), os.MkdirAll(temp.path("ready"), 0o700)); err != nil {
		return err
	}
	doc, err := json.Marshal(r)
	if err != nil {
		return err
	}
	files := map[string]string{
		"job.json": string(doc), "job.sh": script(string(d), r.Phases, found), "repeat": "", "lock": "", "out": "", "err": "",
		// Preallocate these files, in case the disk fills up later.
		"step": "0\n", "end.new": strings.Repeat(" ", 64),
	}
	for name, content := range files {
		if err := writeSynced(temp.path(name), content); err != nil {
			return err
		}
	}
	if err := atomicfile.Sync(string(temp)); err != nil {
		return err
	}
	if err := os.Rename(string(temp), string(d)); err != nil {
		return err
	}
	return atomicfile.Sync(filepath.Dir(string(d)))
}

func writeSynced(path, content string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.WriteString(content)
	return errors.Join(err, file.Sync(), file.Close())
}

func (d directory) read() (record, error) {
	var r record
	doc, err := os.ReadFile(d.path("job.json"))
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(doc, &r); err != nil {
		return r, fmt.Errorf("cannot read %s: %w", d.path("job.json"), err)
	}
	return r, nil
}

// begun: reports whether job.sh has ever started.
func (d directory) begun() (bool, error) {
	for _, name := range []string{"ready", "revoked"} {
		if _, err := os.Stat(d.path(name)); !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	return true, nil
}

// locked: reports whether a process of the job is running.
func (d directory) locked() (bool, error) {
	file, err := os.Open(d.path("lock"))
	if err != nil {
		return false, err
	}
	defer func() { _ = file.Close() }()
	err = unix.Flock(int(file.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return true, nil
	}
	return false, err // closing the file releases the lock
}

// end reads the exit record; found is false where there is none yet.
func (d directory) end() (code int, at time.Time, found bool, err error) {
	text, err := os.ReadFile(d.path("end"))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, at, false, nil
	}
	if err != nil {
		return 0, at, false, err
	}
	words := strings.Fields(string(text))
	if len(words) != 2 {
		return 0, at, false, fmt.Errorf("cannot read the exit record %s: %q", d.path("end"), text)
	}
	code, err = strconv.Atoi(words[0])
	seconds, err2 := strconv.ParseInt(words[1], 10, 64)
	if err := errors.Join(err, err2); err != nil {
		return 0, at, false, fmt.Errorf("cannot read the exit record %s: %w", d.path("end"), err)
	}
	return code, time.Unix(seconds, 0), true, nil
}

// step returns the most recently started step, or 0 if there is none or it is unknown.
func (d directory) step() int {
	text, err := os.ReadFile(d.path("step"))
	if err != nil {
		return 0
	}
	n, _ := strconv.Atoi(strings.TrimSpace(string(text))) //nolint:errcheck // only the progress depends on it
	return n
}

// tail reads the end of a file of output.
func (d directory) tail(name string) (string, error) {
	file, err := os.Open(d.path(name))
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		return "", err
	}
	from := max(0, info.Size()-maxTail)
	data, err := io.ReadAll(io.NewSectionReader(file, from, maxTail))
	return string(data), err
}

// maxTail is the number of bytes read from the end of a job's output.
const maxTail = 16 << 10
