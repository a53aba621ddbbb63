package policy

import (
	"maps"
	"slices"
	"time"

	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
)

// Remote is what the cluster knows about a path. See offsite.Identity for the fields.
type Remote struct {
	Cluster string   `json:"cluster"`
	IDs     []string `json:"ids"`
}

// Accept adds the ID of a remote at a path. cluster becomes the ID of the cluster, unless that has one.
func (d Document) Accept(path, id, cluster string) {
	for _, other := range d.Remotes {
		cluster = other.Cluster
	}
	if ids := d.Remotes[path].IDs; !slices.Contains(ids, id) {
		d.Remotes[path] = Remote{Cluster: cluster, IDs: append(ids, id)}
	}
}

// CopiedTo returns the backup of each guest that a policy has last uploaded to a remote, by UUID.
func (d Document) CopiedTo(remote string) map[string]string {
	all := map[string]string{}
	for uuid, g := range d.Guests {
		for name, runs := range g.Runs {
			if d.Policies[name].CopyTo == remote && runs.Copied > all[uuid] {
				all[uuid] = runs.Copied
			}
		}
	}
	return all
}

// CopyDamage is a file that a remote has lost or damaged. It makes an upload due, and is reported until the one after that.
type CopyDamage struct {
	Text  string    `json:"text"`
	Found time.Time `json:"found"`
	// Unmarked means that the upload must be told to begin a chain.
	Unmarked bool `json:"unmarked,omitempty"`
	// Unconfirmed means that the remote was not recognized, as without its mount. The upload then reports any real loss.
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Replaced means that the remote has the latest backup again.
	Replaced bool `json:"replaced,omitempty"`
}

// Open describes damage that awaits an upload, or returns "".
func (c CopyDamage) Open() string {
	if c.Replaced {
		return ""
	}
	return c.Text
}

// after returns what remains after a successful upload.
func (c CopyDamage) after(upload Run) CopyDamage {
	switch {
	case !c.Found.Equal(upload.Damage.Found): // it was found meanwhile
		return c
	case upload.Damage.Open() != "" && !c.Unconfirmed:
		return CopyDamage{Text: c.Text, Found: c.Found, Replaced: true}
	}
	return CopyDamage{}
}

// SetCopyDamage records damage in the copy of a guest, also for the policies that copy it to that remote.
func (d Document) SetCopyDamage(uuid, remote string, damage CopyDamage) {
	d.setOffsiteDamage(uuid, remote, damage)
	for name, runs := range d.Guests[uuid].Runs {
		if d.Policies[name].CopyTo == remote {
			runs.CopyDamage = damage
			d.Guests[uuid].Runs[name] = runs
		}
	}
}

// CopyAgain makes the uploads to a remote due at once.
func (d Document) CopyAgain(remote string, now time.Time) {
	d.ForgetOffsite(remote)
	for _, g := range d.Guests {
		for name, runs := range g.Runs {
			if d.Policies[name].CopyTo == remote {
				runs.CopyRuns = CopyRuns{Omitted: runs.Omitted}
				g.Runs[name] = runs
			}
		}
	}
	for name, p := range d.Policies {
		if p.CopyTo == remote {
			p.CopySince = now
			d.Policies[name] = p
		}
	}
}

// remotes is a section like additions, for the fields that release 0.3.0 would drop.
type remotes struct {
	Version int                   `json:"version"`
	Remotes map[string]Remote     `json:"remotes"` // by path
	Damage  map[string]CopyDamage `json:"damage"`  // by "UUID POLICY REMOTE"
}

var remotesSection = record.Section[remotes]{
	Document: model.SectionBackupRemotes, What: "backup policies", KeepsUnknown: true,
	New:   func(record.Record) *remotes { return remotesOf(Document{}) },
	Empty: func(r *remotes) bool { return len(r.Remotes)+len(r.Damage) == 0 },
}

func (d Document) damageKey(uuid, name string) string {
	return uuid + " " + name + " " + d.Policies[name].CopyTo
}

func remotesOf(d Document) *remotes {
	r := &remotes{Version: 1, Remotes: d.Remotes, Damage: map[string]CopyDamage{}}
	for uuid, g := range d.Guests {
		for name, runs := range g.Runs {
			if runs.CopyDamage.Text != "" {
				r.Damage[d.damageKey(uuid, name)] = runs.CopyDamage
			}
		}
	}
	return r
}

func (r remotes) addTo(d *Document) {
	d.Remotes = map[string]Remote{}
	maps.Copy(d.Remotes, r.Remotes)
	for uuid, g := range d.Guests {
		for name, runs := range g.Runs {
			runs.CopyDamage = r.Damage[d.damageKey(uuid, name)]
			g.Runs[name] = runs
		}
	}
}
