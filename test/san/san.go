// Package san is a fake SAN for tests and demonstrations. Its volume groups are in a directory that all simulated hosts
// share, and it imitates the LVM, sanlock and device-mapper tools.
//
// Messages, exit codes, lease rules and JSON formats are those of LVM 2.03.31 with lvmlockd and sanlock 3.9.5 on Debian
// 13. Package conformance compares them with real hosts.
//
// The directory contains:
//
//	san.lock, san.state.*     the state, which processes share under flock;
//	                          absent with Options.Alone
//	luns/HOST.lunN            the label and metadata area of a LUN, as one host sees it;
//	                          with Options.Alone, only Host.ReadAt has their content
//	luns/VG/LVUUID            a volume's data, a sparse regular file
//	luns/VG/free              the data that removed volumes have left
//	hosts/HOST/sys/block/...  dm-N/dm/{name,uuid} as the kernel shows them
//	hosts/HOST/dev/...        dm-N -> data; VG/LV, mapper/NAME, disk/by-id/... -> dm-N
//	hosts/HOST/open/NAME/PID  process PID has the device NAME open
package san

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// Versions of LVM whose behaviour differs; the minor number in 2.03.N.
const (
	LVM16 = 16 // Debian 12
	LVM31 = 31 // Debian 13, the default
	LVM33 = 33 // names the holder: "LV locked by other host: vg/lv (host_id 2)"
)

// longAgo is the age of the initial lockspaces, which suffices for all hosts to have seen each other as live.
const longAgo = 2 * time.Minute

// Options describe a new SAN.
type Options struct {
	// Hosts are up, and have started the lockspace of every sanlock VG. Host IDs count from 1.
	Hosts []string
	// VGs are the initial volume groups. Only Name is required.
	VGs []VGSpec
	// LVM is one of LVM16, LVM31, LVM33; 0 means LVM31.
	LVM int
	// IOTimeout is sanlock's io_timeout in seconds; 0 means 2.
	IOTimeout int
	// Expiry is the time after its last renewal when a silent host counts as DEAD; 0
	// means 8*IOTimeout + 60 s, sanlock's rule.
	Expiry time.Duration
	// TimeScale makes the default clock run faster than real time; 0 means 1.
	TimeScale float64
	// Now is the clock during creation, and becomes SAN.Now. The default is time.Now.
	Now func() time.Time
	// Alone keeps the state in memory. This is faster, but no other process can open the SAN.
	Alone bool
	// BlockDevices makes active LVs loop devices, for up to three hosts. It needs root, and ReleaseLoops at the end.
	BlockDevices bool
}

// SAN is a process's handle on the directory. Set its fields before use. Its methods are safe for concurrent use.
type SAN struct {
	// OldData is found at the end of newly allocated space, besides the data of removed LVs at its start.
	OldData string
	// Now is the clock for leases and liveness. The default is real time, scaled by Options.TimeScale.
	Now func() time.Time
	// DelayScale multiplies the delays measured on real hosts; 0 answers at once.
	DelayScale float64
	// Grace is how long a Runner waits for a program after its SIGTERM; 0 means 20 ms.
	Grace time.Duration
	// Wait replaces the sleep of DelayScale x d where the real program takes d. command is the program with its
	// arguments. It must not block forever.
	Wait func(ctx context.Context, host string, command []string, d time.Duration)
	// CheckPids drops open markers whose process is gone. For real processes only.
	CheckPids bool
	// Monotonic is the clock of a real virtlvmd. If set, host_status dates renewals by it, such
	// that sanlock's rule predicts the end of Options.Expiry.
	Monotonic func() time.Duration

	dir   string
	alone bool
	mu    sync.Mutex
	lock  *os.File
	slots [2]*os.File
	cache *state
	gen   uint64 // version of cache; see store.go
	hosts map[string]*Host
	areas map[string]*metadataArea // the latest of each VG, by UUID
	pids  int
	tools func() map[string]tool
	// syntax caches the parsed option lists of the programs.
	syntaxes sync.Mutex
	syntax   map[string]syntax
	// running are the unfinished programs of all Runners, by PID.
	running map[int]process
	// openDevices is set on a container host.
	openDevices func() map[uint64]int
}

func newSAN(dir string) *SAN {
	return &SAN{
		dir: dir, hosts: map[string]*Host{}, areas: map[string]*metadataArea{}, tools: sync.OnceValue(tools), syntax: map[string]syntax{},
	}
}

// Create creates a SAN in dir, which must not contain one.
func Create(dir string, o Options) (*SAN, error) {
	if err := os.MkdirAll(filepath.Join(dir, "luns"), 0o755); err != nil {
		return nil, fmt.Errorf("cannot create a SAN in %s: %w", dir, err)
	}
	if _, err := os.Stat(filepath.Join(dir, lockFile)); err == nil {
		return nil, fmt.Errorf("cannot create a SAN in %s: there is one already", dir)
	}
	s := newSAN(dir)
	s.alone, s.Now = o.Alone, o.Now
	st := &state{
		Epoch: time.Now().UnixNano(), TimeScale: o.TimeScale, LVM: o.LVM, IOTimeout: o.IOTimeout,
		Expiry: o.Expiry, Hosts: map[string]*hostState{}, VGs: map[string]*vgState{},
	}
	if st.LVM == 0 {
		st.LVM = LVM31
	}
	if st.IOTimeout == 0 {
		st.IOTimeout = 2
	}
	if o.BlockDevices {
		var err error
		if st.FirstLoop, err = reserveLoops(); err != nil {
			return nil, fmt.Errorf("cannot reserve loop devices: %w", err)
		}
	}
	if err := s.init(st); err != nil {
		return nil, fmt.Errorf("cannot create a SAN in %s: %w", dir, err)
	}
	for _, name := range o.Hosts {
		if _, err := s.AddHost(name); err != nil {
			return nil, err
		}
	}
	for _, vg := range o.VGs {
		if err := s.AddVG(vg); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// Open opens the SAN in dir.
func Open(dir string) (*SAN, error) {
	if _, err := os.Stat(filepath.Join(dir, lockFile)); err != nil {
		return nil, fmt.Errorf("cannot open a SAN in %s: %w", dir, err)
	}
	return newSAN(dir), nil
}

// Close closes the handle, and keeps the directory.
func (s *SAN) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lock == nil {
		return nil
	}
	err := s.lock.Close()
	for i, f := range s.slots {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
		s.slots[i] = nil
	}
	s.lock, s.cache = nil, nil
	return err
}

// Dir returns the directory.
func (s *SAN) Dir() string { return s.dir }

// Host returns the handle of a host. Repeated calls return the same handle.
func (s *SAN) Host(name string) (*Host, error) {
	err := s.view(func(st *state) error {
		if st.Hosts[name] == nil {
			return fmt.Errorf("no host %q on this SAN", name)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hosts[name]
	if h == nil {
		h = &Host{san: s, name: name}
		s.hosts[name] = h
	}
	return h, nil
}

// Hosts are the names of all hosts, by host id.
func (s *SAN) Hosts() ([]string, error) {
	var names []string
	err := s.view(func(st *state) error {
		for _, h := range st.hostsByID() {
			names = append(names, h.Name)
		}
		return nil
	})
	return names, err
}

// AddHost adds a host that has been up for a while, with every sanlock VG started.
func (s *SAN) AddHost(name string) (*Host, error) {
	if name == "" || filepath.Base(name) != name {
		return nil, fmt.Errorf("cannot add host %q: not a plain name", name)
	}
	err := s.update(func(st *state) error {
		if st.Hosts[name] != nil {
			return errors.New("it is there already")
		}
		now := s.now(st)
		h := &hostState{Name: name, ID: len(st.Hosts) + 1, Spaces: map[string]*space{}, Devs: map[string]*device{}}
		h.BootedAt = now.Add(-5 * time.Minute).UnixNano()
		if st.FirstLoop != 0 {
			h.FirstLoop = st.FirstLoop + h.ID*loopsPerHost
		}
		st.Hosts[name] = h
		for _, dir := range []string{"sys/block", "sys/dev/block", "dev/mapper", "dev/disk/by-id", "open"} {
			if err := os.MkdirAll(filepath.Join(s.hostDir(name), dir), 0o755); err != nil {
				return err
			}
		}
		for _, vg := range st.vgsByName() {
			if err := s.startLockspace(h, vg, now.Add(-longAgo)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("cannot add host %q: %w", name, err)
	}
	return s.Host(name)
}

func (s *SAN) hostDir(name string) string { return filepath.Join(s.dir, "hosts", name) }

// now returns the SAN's time. The scaled clock starts at its creation, so that all processes agree.
func (s *SAN) now(st *state) time.Time {
	if s.Now != nil {
		return s.Now()
	}
	now := time.Now()
	if st.TimeScale > 0 && st.TimeScale != 1 {
		epoch := time.Unix(0, st.Epoch)
		return epoch.Add(time.Duration(float64(now.Sub(epoch)) * st.TimeScale))
	}
	return now
}
