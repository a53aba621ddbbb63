// Package reported lets each host know the volumes of the other hosts' guests. 'virsh define' leaves no trace on the storage, so
// nothing else shows what a host that is down needs. A report only ever keeps data; it never allows a deletion.
package reported

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/volume"
)

// callReport replaces the caller's previous report.
var callReport = api.PeerCall[[]volume.ReportedGuest, api.None]{Path: "/v1/peer/definitions/report"}

// report is the file of one host.
type report struct {
	Version int                    `json:"version"`
	Guests  []volume.ReportedGuest `json:"guests"`
}

// Store is the directory with the latest report of each other host.
type Store string

// In returns the Store of a state directory.
func In(stateDir string) Store { return Store(model.DirReported.Path(stateDir)) }

func (s Store) file(host string) jsondoc.File[report] {
	return jsondoc.File[report]{Path: filepath.Join(string(s), filepath.Base(host+".json")), Version: model.DirReported.Version}
}

// Read returns the guests of a host, or nil if it has never reported.
func (s Store) Read(host string) ([]volume.ReportedGuest, error) {
	stored, _, err := s.file(host).Read()
	return stored.Guests, err
}

// User is a guest in the report of a host.
type User struct {
	Host, Name, UUID string
}

// All returns the guests of each host that has reported. With an error, it has those of the readable reports.
func (s Store) All() (map[string][]volume.ReportedGuest, error) {
	files, err := os.ReadDir(string(s))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	all := map[string][]volume.ReportedGuest{}
	for _, file := range files {
		host, isReport := strings.CutSuffix(file.Name(), ".json")
		if !isReport {
			continue
		}
		guests, unread := s.Read(host)
		err = errors.Join(err, unread)
		all[host] = guests
	}
	return all, err
}

// Users returns the reported guests by the names of their volumes. With an error, it has those of the readable reports.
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

// PeerRoute takes the reports of the other hosts.
func (s Store) PeerRoute() api.PeerRoute {
	return callReport.Handle(func(_ context.Context, host string, guests []volume.ReportedGuest) (api.None, error) {
		return api.None{}, s.file(host).Write(report{Version: model.DirReported.Version, Guests: guests})
	})
}
