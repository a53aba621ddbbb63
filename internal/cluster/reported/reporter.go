package reported

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/task"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/engine/volume"
	"virtlvm/internal/peer/hosts"
)

const (
	// Pause is the time between two passes. Most of them only look at the directory of the definitions.
	Pause = 5 * time.Second
	// retryPause is the time after which a pass looks for hosts that lack the report, although no definition has changed.
	retryPause = time.Minute
	// sendTimeout keeps a host that does not answer from delaying the next report to the others.
	sendTimeout = 10 * time.Second
)

// Reporter sends this host's report to each live host that lacks it. Only one goroutine may use it.
type Reporter struct {
	Host      string
	Dir       string // libvirt's definitions, which it replaces by renaming
	Peers     api.Caller
	Uptime    func() time.Duration
	LiveHosts func(ctx context.Context, vgs ...string) ([]string, error)
	Copies    func() ([]lookup.Copy, error)

	modified time.Time     // of Dir, at the last report
	retryAt  time.Duration // uptime
	guests   []volume.ReportedGuest
	informed []string // the live hosts that have taken the current report
}

// Pass reports after a change of the definitions, and otherwise once a minute to the hosts that have missed one.
func (r *Reporter) Pass(ctx context.Context) {
	var modified time.Time
	if info, err := os.Stat(r.Dir); err == nil {
		modified = info.ModTime()
	}
	if modified.Equal(r.modified) && r.Uptime() < r.retryAt {
		return
	}
	r.modified = modified
	r.retryAt = r.Uptime() + retryPause
	tolerate.Log(ctx, "report the definitions to the other hosts", r.report(task.TickView(ctx))) // a later pass tries again
}

func (r *Reporter) report(ctx context.Context) error {
	copies, err := r.Copies()
	if err != nil {
		return err
	}
	if guests := guestsOf(copies); !reflect.DeepEqual(guests, r.guests) {
		r.guests = guests
		r.informed = nil
	}

	live, unlisted := r.LiveHosts(ctx) // with an error, it has the hosts of the readable lockspaces
	due := slices.DeleteFunc(slices.Clone(live), func(host string) bool { return host == r.Host || slices.Contains(r.informed, host) })
	_, missing := hosts.Ask(ctx, hosts.Group{Names: due, Timeout: sendTimeout}, r.Peers, callReport, nil, r.guests)
	missing.Log(ctx, "report the definitions to another host") // a later pass tries again
	r.informed = slices.DeleteFunc(slices.Clone(live), func(host string) bool { return missing.Of(host) != nil })
	return unlisted
}

// guestsOf returns the defined guests with the volumes that their definitions name.
func guestsOf(copies []lookup.Copy) []volume.ReportedGuest {
	guests := []volume.ReportedGuest{}
	for _, c := range copies {
		if !c.Defined {
			continue
		}
		guest := volume.ReportedGuest{Name: c.Name, UUID: c.UUID}
		for _, disk := range c.Disks {
			guest.Volumes = append(guest.Volumes, slices.DeleteFunc(slices.Clone(disk.Layers), filepath.IsAbs)...)
			if disk.Writable {
				guest.Disks = append(guest.Disks, volume.ReportedDisk{Target: disk.Target, Top: disk.Top(), Format: disk.Format})
			}
		}
		guests = append(guests, guest)
	}
	return guests
}
