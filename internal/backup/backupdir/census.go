package backupdir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/lazy"
	"virtlvm/internal/disk/hostfile"
)

const (
	// MaxInlineGuests is the largest number of guests that the manifest of a new backup lists itself.
	MaxInlineGuests = 32

	censusVersion = 1
	maxCensus     = 16 << 20 // bytes
	censusPrefix  = ".guests-"

	// censusPeriod is how long new backups share a file. An older file gains no references, so it can be removed without a lock.
	censusPeriod = 7 * 24 * time.Hour
)

// Census refers to the list of a cluster's guests in a file beside the subdirectories. The backups of one week with the same list
// share that file, whose name follows from its content. It is written before the first manifest that refers to it, and a prune
// removes it some time after the last.
//
// Only the restore of a cluster needs the list, so a backup is complete without the file. To a release that does not know this field,
// the manifest looks like one whose hosts did not answer, and proves no deletion.
type Census struct {
	Hosts []string `json:"hosts"` // that answered
	Checksum
}

// censusFile is the content of that file.
type censusFile struct {
	Version int               `json:"version"`
	Week    time.Time         `json:"week"`  // the start of its censusPeriod
	Names   map[string]string `json:"names"` // by UUID
}

// Answered returns the hosts whose guests are listed, in the manifest or in a file.
func (c Cluster) Answered() []string { return slices.Concat(c.Hosts, c.Census.Hosts) }

var sha256Pattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

// isValid reports whether a Census is absent, or is safe as a part of a file name.
func (c Census) isValid() bool {
	return c.Checksum == Checksum{} || sha256Pattern.MatchString(c.SHA256)
}

func censusName(sum Checksum) string { return fmt.Sprintf("%s%.32s.json", censusPrefix, sum.SHA256) }

// beside returns the path of an entry of the directory that has the subdirectories of all guests.
func (r Repo) beside(name string) string { return filepath.Join(filepath.Dir(r.Path), name) }

func (r Repo) censusPath(sum Checksum) string { return r.beside(censusName(sum)) }

// ShareCensus moves a long list of guests from a new manifest to its file. After an error, the manifest still has the list.
func (r Repo) ShareCensus(ctx context.Context, m *Manifest) error {
	if len(m.Cluster.Guests) <= MaxInlineGuests {
		return nil
	}
	data, err := json.Marshal(censusFile{Version: censusVersion, Week: m.Created.UTC().Truncate(censusPeriod), Names: m.Cluster.Names})
	if err != nil {
		return err
	}
	sum := checksumOf(data)
	if _, unusable := r.readCensus(ctx, sum); unusable != nil {
		if err := r.writeCensus(ctx, m.ID, sum, data); err != nil {
			return err
		}
	}

	m.Cluster.Census = Census{Hosts: m.Cluster.Hosts, Checksum: sum}
	m.Cluster.Hosts = nil
	m.Cluster.Guests = nil
	m.Cluster.Names = nil
	return nil
}

// writeCensus needs no lock: each backup has its own temporary file, and all of them write the same content.
func (r Repo) writeCensus(ctx context.Context, id string, sum Checksum, data []byte) error {
	path := r.censusPath(sum)
	temporary, err := r.FS.CreateFile(ctx, hostfile.Target{Path: path + "." + id + tempSuffix}, data)
	if err == nil {
		err = r.FS.Replace(ctx, temporary.Path, path)
	}
	if err != nil {
		return errors.Join(err, r.FS.Remove(ctx, temporary))
	}
	_, err = r.readCensus(ctx, sum)
	return err
}

// readCensus returns the verified content of a file.
func (r Repo) readCensus(ctx context.Context, sum Checksum) ([]byte, error) {
	f, err := r.FS.StatResolved(ctx, r.censusPath(sum))
	if err != nil {
		return nil, err
	}
	if f.Device != 0 {
		return nil, refuse("%s is not a regular file", f.Path)
	}
	f.Untrusted = true
	data, err := r.FS.Read(ctx, f, 0, maxCensus)
	if err != nil {
		return nil, err
	}
	if checksumOf(data) != sum {
		return nil, refuse("%s is damaged: its checksum does not match", f.Path)
	}
	return data, nil
}

// Censuses reads each list of guests in one backup directory once. The zero value is empty, and it is safe for concurrent use.
type Censuses struct {
	lists sync.Map // of func() (Cluster, error), by Checksum
}

// Inline returns a description that has its list of guests itself, which the caller must not modify. With an error it has no list.
// The error has api.KindUnknown if the storage does not respond.
func (cs *Censuses) Inline(ctx context.Context, r Repo, c Cluster) (Cluster, error) {
	census := c.Census
	c.Census = Census{}
	if census.Checksum == (Checksum{}) {
		return c, nil
	}
	load, _ := cs.lists.LoadOrStore(census.Checksum, lazy.Values(func() (Cluster, error) { return r.loadCensus(ctx, census.Checksum) }))
	list, err := load.(func() (Cluster, error))()
	if err != nil {
		return c, err
	}

	c.Hosts = census.Hosts
	c.Guests = list.Guests
	c.Names = list.Names
	return c, nil
}

// loadCensus returns only the Guests and Names.
func (r Repo) loadCensus(ctx context.Context, sum Checksum) (Cluster, error) {
	data, err := r.readCensus(ctx, sum)
	if isOutage(err) {
		return Cluster{}, api.WrapError(api.KindUnknown, err.Error(), err)
	}
	if err != nil {
		return Cluster{}, err
	}
	var stored censusFile
	if err := jsondoc.Decode(data, censusVersion, &stored); err != nil {
		return Cluster{}, refuse("cannot use %s: %v", r.censusPath(sum), err)
	}
	return Cluster{Guests: slices.Sorted(maps.Keys(stored.Names)), Names: stored.Names}, nil
}
