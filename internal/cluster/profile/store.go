package profile

import (
	"encoding/json"
	"errors"
	"maps"
	"path/filepath"
	"reflect"
	"slices"

	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/volume"
)

// stored is the file of one host. Release 0.6.0 reads and writes it too, without the profile.
type stored struct {
	Version int `json:"version"`
	// Guests are the last known ones. They outlast a profile that is unusable, because they only ever keep data.
	Guests []volume.ReportedGuest `json:"guests"`
	// Profile is as the host has sent it, with any fields of a later release.
	Profile json.RawMessage `json:"profile,omitempty"`
}

// Store is the directory with the latest profile of each other host.
type Store string

// In returns the Store of a state directory.
func In(stateDir string) Store { return Store(model.DirReported.Path(stateDir)) }

func (s Store) file(host string) jsondoc.File[stored] {
	return jsondoc.File[stored]{Path: filepath.Join(string(s), filepath.Base(host+".json")), Version: model.DirReported.Version}
}

func (s Store) hosts() ([]string, error) {
	files, err := filesIn(string(s))
	return withSuffix(files, ".json"), err
}

// Profile returns that of a host. A profile that is damaged or too large counts as missing, as that of a host with release 0.6.0.
func (s Store) Profile(host string) (p Profile, found bool) {
	file, _, err := s.file(host).Read()
	if err != nil {
		return Profile{}, false
	}
	p, err = decode(file.Profile)
	return p, err == nil
}

// digest returns that of a host's profile, or "" if it is missing.
func (s Store) digest(host string) string {
	file, _, _ := s.file(host).Read() //nolint:errcheck // the exchange then replaces the file
	return digestOf(file.Profile)
}

// keep stores the profile of a host, of which data is the encoding.
func (s Store) keep(host string, p Profile, data []byte) error {
	return s.change(host, func(file *stored) {
		file.Profile = data
		isComplete := p.Has(PartGuests)
		if isComplete || len(p.Guests) > 0 {
			file.Guests = append([]volume.ReportedGuest{}, p.Guests...)
		}
	})
}

func (s Store) dropProfile(host string) error {
	return s.change(host, func(file *stored) { file.Profile = nil })
}

// keepReport stores what a host with release 0.6.0 sends.
func (s Store) keepReport(host string, guests []volume.ReportedGuest) error {
	return s.change(host, func(file *stored) {
		file.Profile = nil
		file.Guests = guests
	})
}

// change writes the file of a host only if it differs.
func (s Store) change(host string, change func(*stored)) error {
	before, _, _ := s.file(host).Read() //nolint:errcheck // Write replaces a damaged file, and refuses that of a newer release
	after := before
	after.Version = model.DirReported.Version
	change(&after)
	if reflect.DeepEqual(after, before) {
		return nil
	}
	return s.file(host).Write(after)
}

// Guests returns the unregistered guests of a host, or nil if it has never told them. Those of a host with release 0.6.0 include the
// registered ones.
func (s Store) Guests(host string) ([]volume.ReportedGuest, error) {
	file, _, err := s.file(host).Read()
	return file.Guests, err
}

// User is one of the Guests of a host.
type User struct {
	Host, Name, UUID string
}

// All returns the Guests of each host that has told them. With an error, it has those of the readable files.
func (s Store) All() (map[string][]volume.ReportedGuest, error) {
	names, err := s.hosts()
	all := map[string][]volume.ReportedGuest{}
	for _, host := range names {
		guests, unread := s.Guests(host)
		err = errors.Join(err, unread)
		all[host] = guests
	}
	return all, err
}

// Users returns the Guests of all hosts by the names of their volumes. With an error, it has those of the readable files.
func (s Store) Users() (map[string][]User, error) {
	all, err := s.All()
	users := map[string][]User{}
	for _, host := range slices.Sorted(maps.Keys(all)) {
		for _, guest := range all[host] {
			for _, name := range guest.Volumes {
				users[name] = append(users[name], User{Host: host, Name: guest.Name, UUID: guest.UUID})
			}
		}
	}
	return users, err
}
