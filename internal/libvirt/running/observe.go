package running

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"virtlvm/internal/base/dirstamp"
)

// maxStatus is the largest status file that is read, in bytes.
const maxStatus = 64 << 20

const statusSuffix = ".xml"

// Observe returns the current state of all guests. An error applies to the whole directory and leaves every guest
// unknown. Problems with individual files are in Snapshot.Unknown.
//
// Concurrent callers share a pass that has begun after their calls. Many guests cause many calls, each of which would
// otherwise read the files of all.
func (o *Observer) Observe() (Snapshot, error) {
	earlier := o.passes.begun.Load()
	o.passes.Lock()
	defer o.passes.Unlock()
	if o.passes.begun.Load() == earlier {
		o.refresh()
	}
	return o.passes.result()
}

// Recent returns the last observation if no status file has been replaced since. It can lack the exit of a process until
// the observation that Watch causes, so use it for polling, and never to decide about a lock.
func (o *Observer) Recent() (Snapshot, error) {
	o.passes.Lock()
	defer o.passes.Unlock()
	unchanged := o.passes.version != 0 && o.passes.version == o.version()
	if !unchanged || time.Since(o.passes.at) > o.fallback+time.Second {
		o.refresh()
	}
	return o.passes.result()
}

// refresh makes a pass. The caller has locked o.passes.
func (o *Observer) refresh() {
	o.passes.begun.Add(1)
	o.passes.version = o.version()
	o.passes.dir = dirstamp.Take(o.dir)
	o.passes.at = time.Now()
	o.passes.last, o.passes.err = o.pass()
}

// passes serializes the passes of an Observer, and has the result of the last one.
type passes struct {
	sync.Mutex
	begun atomic.Uint64
	last  Snapshot
	err   error
	// When the last one began, and the version of the directory then.
	at      time.Time
	version int64
	dir     dirstamp.Stamp
}

func (p *passes) result() (Snapshot, error) {
	return Snapshot{ByUUID: maps.Clone(p.last.ByUUID), Unknown: slices.Clone(p.last.Unknown)}, p.err
}

func (o *Observer) pass() (Snapshot, error) {
	s := Snapshot{ByUUID: map[string]Guest{}}
	known, version := o.known(), o.version()
	names, err := o.names(known)
	if err != nil {
		return Snapshot{}, err
	}
	o.forget(names)
	settled := dirstamp.Settled()
	for _, name := range names {
		path := filepath.Join(o.dir, name+statusSuffix)
		g, err := o.load(name, path, settled)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && g.Name != name {
			err = fmt.Errorf("%w: the guest name does not match the file name", errShape)
		}
		if err != nil {
			s.Unknown = append(s.Unknown, UnknownFile{Path: path, Name: name, UUID: g.UUID, Reason: err.Error()})
			continue
		}
		s.add(g, path)
	}
	o.outlived(&s, known)
	for uuid, g := range s.ByUUID {
		o.checkProcess(&g, known[uuid])
		if g.Alive == Gone && g.State == "" {
			delete(s.ByUUID, uuid)
			continue
		}
		s.ByUUID[uuid] = g
	}
	o.remember(s)
	o.rememberPresent(version, s)
	return s, nil
}

// add adds a guest to the snapshot. If two files have the same UUID, neither is trusted.
func (s *Snapshot) add(g Guest, path string) {
	const reason = "two status files have the same UUID"
	unknown := func(name, path string) {
		s.Unknown = append(s.Unknown, UnknownFile{Path: path, Name: name, UUID: g.UUID, Reason: reason})
	}
	if twin, found := s.ByUUID[g.UUID]; found {
		delete(s.ByUUID, g.UUID)
		unknown(twin.Name, filepath.Join(filepath.Dir(path), twin.Name+statusSuffix))
		unknown(g.Name, path)
		return
	}
	for _, u := range s.Unknown {
		if u.UUID == g.UUID {
			unknown(g.Name, path)
			return
		}
	}
	s.ByUUID[g.UUID] = g
}

// outlived adds, with an empty State, the guests whose status file has disappeared since the last observation. Their
// QEMU must be checked, because libvirt removes the file even if it could not kill the process.
func (o *Observer) outlived(s *Snapshot, known map[string]Guest) {
	for uuid, g := range known {
		_, found := s.ByUUID[uuid]
		unknown := slices.ContainsFunc(s.Unknown, func(u UnknownFile) bool { return u.UUID == uuid || u.Name == g.Name })
		if found || unknown {
			continue
		}
		s.ByUUID[uuid] = Guest{Name: g.Name, UUID: uuid, PID: g.PID}
	}
}

// names returns the sorted names of the guests that may have a status file. Callers open each file by name, which is
// safe against libvirt's rename.
func (o *Observer) names(known map[string]Guest) ([]string, error) {
	set := map[string]struct{}{}
	for _, g := range known {
		set[g.Name] = struct{}{}
	}
	// A listing during a rename can miss both the old and the new entry. So list twice, count NAME.xml.new as
	// NAME.xml, and include the guests of the last observation.
	entries, err := listTwice(o.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the directory is created for the first guest after boot
		return nil, fmt.Errorf("cannot list guests: %w", err)
	}
	for _, entry := range entries {
		if name, isStatus := guestOfFile(entry); isStatus {
			set[name] = struct{}{}
		}
	}
	return slices.Sorted(maps.Keys(set)), nil
}

// guestOfFile returns the name of the guest whose status a file has, or is about to have.
func guestOfFile(file string) (name string, isStatus bool) {
	name, isStatus = strings.CutSuffix(strings.TrimSuffix(file, ".new"), statusSuffix)
	return name, isStatus && name != ""
}

// listTwice returns the entries of two consecutive directory listings, unsorted.
func listTwice(dir string) ([]string, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	first, err := f.Readdirnames(-1)
	if err != nil {
		return nil, err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	second, err := f.Readdirnames(-1)
	return append(first, second...), err
}

// readStatus reads a whole file. It rejects links, which libvirt never creates.
func readStatus(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, unix.ELOOP) {
		return nil, errors.New("it is a symbolic link")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read status file: %w", err)
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("cannot read status file: %w", err)
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file")
	}
	if info.Size() > maxStatus {
		return nil, fmt.Errorf("it is larger than %d MiB", maxStatus>>20)
	}
	// The file is replaced rather than modified, so its size is stable.
	doc := bytes.NewBuffer(make([]byte, 0, info.Size()+bytes.MinRead))
	if _, err := doc.ReadFrom(io.LimitReader(f, maxStatus)); err != nil {
		return nil, fmt.Errorf("cannot read status file: %w", err)
	}
	return doc.Bytes(), nil
}
