package registration

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/libvirt/domain"
)

// maxEarlier bounds Guest.Earlier. An edit that was stored longer ago is reported as a conflict.
const maxEarlier = 32

// Definition is one version of a guest's persistent domain XML.
type Definition struct {
	XML    string    `json:"xml"`
	Digest string    `json:"digest"`
	Host   string    `json:"host"` // on which it was edited; empty if an administrator chose it in a conflict
	Time   time.Time `json:"time"` // of the edit, by the clock of that host
}

// NewDefinition returns the definition in one of libvirt's files, without the comment that precedes it there.
func NewDefinition(file []byte, host string, modified time.Time) Definition {
	text := strings.TrimSpace(string(file))
	if _, rest, found := strings.Cut(text, "-->"); found && strings.HasPrefix(text, "<!--") {
		text = strings.TrimSpace(rest)
	}
	return Definition{XML: text + "\n", Digest: fmt.Sprintf("%x", sha256.Sum256([]byte(text))), Host: host, Time: modified.UTC()}
}

// Base is the last agreement between a host's copy and the record, as digests. They differ if the host's libvirt
// formats the definition differently. The zero Base means that the two have never agreed.
type Base struct {
	Stored string `json:"stored"`
	Local  string `json:"local"`
}

// Relation says how a host's copy relates to the record.
type Relation int

// Relations.
const (
	Current   Relation = iota
	Outdated           // the record is newer, and nothing is lost by replacing the copy
	Edited             // the copy is newer
	Diverged           // both have changed
	Unrelated          // the copy is set aside: it is an old one of unknown origin, or an impossible rename
)

// Compare relates the digest of a host's copy to that in the record. An empty digest means that there is no content.
// A missing copy is never an edit, because 'virsh undefine' also deletes the state.
func (b Base) Compare(local, stored string) Relation {
	switch {
	case local == stored, local != "" && local == b.Local && stored == b.Stored:
		return Current
	case local == "", local == b.Local:
		return Outdated
	case stored == b.Stored:
		return Edited
	}
	return Diverged
}

// Foreign is the Base of a copy that does not descend from the record, so that it never counts as an edit.
var Foreign = Base{Stored: "foreign"}

// Superseded returns the Base of a copy that is older than whatever the record has.
func Superseded(digest string) Base { return Base{Stored: "superseded", Local: digest} }

// BeforeArrival returns the Base of the copy that an incoming migration is about to overwrite.
func BeforeArrival(digest string) Base { return Base{Stored: "before arrival", Local: digest} }

// CanTake reports whether a definition can replace the stored one now. libvirt cannot rename a guest on the host where
// it is running or saved.
func (g *Guest) CanTake(d Definition) bool {
	if !g.Run.Open && g.Run.SavedOn() == "" {
		return true
	}
	offered, err := domain.ReadOutline([]byte(d.XML))
	stored, storedErr := domain.ReadOutline([]byte(g.Definition.XML))
	return err == nil && storedErr == nil && offered.Name == stored.Name
}

// Relate is Base.Compare for a definition, which also has a history.
func (g *Guest) Relate(local Definition, b Base) Relation {
	r := b.Compare(local.Digest, g.Definition.Digest)
	// Definitions since the base cannot be news to the record.
	since := g.Earlier[lastIndex(g.Earlier, b.Stored)+1:]
	switch {
	case r == Current, r == Outdated:
		return r
	case !g.CanTake(local):
		return Unrelated
	case r == Edited:
		return r
	case slices.ContainsFunc(g.Conflicts, func(c Definition) bool { return c.Digest == local.Digest }):
		return Outdated
	case b == Base{} && (slices.Contains(since, local.Digest) || !local.Time.After(g.Definition.Time)):
		return Unrelated
	case slices.Contains(since, local.Digest):
		return Outdated
	}
	return Diverged
}

func lastIndex(all []string, s string) int {
	for i, other := range slices.Backward(all) {
		if other == s {
			return i
		}
	}
	return -1
}

// Merge stores a host's definition if it is an edit, or keeps it as a conflict.
func (g *Guest) Merge(local Definition, b Base) {
	switch g.Relate(local, b) {
	case Edited:
		g.Replace(local)
	case Diverged:
		g.Conflicts = append(slices.DeleteFunc(g.Conflicts, func(c Definition) bool { return c.Host == local.Host }), local)
	case Current, Outdated, Unrelated:
	}
}

// Replace makes a definition the stored one.
func (g *Guest) Replace(d Definition) {
	if d.Digest != g.Definition.Digest {
		if g.Firmware == (Firmware{}) {
			g.AdoptFirmware(g.Definition)
		}
		g.supersede(g.Definition)
		g.Definition = d
	}
}

func (g *Guest) supersede(d Definition) {
	g.Earlier = append(g.Earlier, d.Digest)
	g.Earlier = g.Earlier[max(0, len(g.Earlier)-maxEarlier):]
}

// Resolve ends all conflicts in favour of a host's edit, or of the stored definition if host is empty. It reports
// whether that host has a conflicting edit.
func (g *Guest) Resolve(host string) bool {
	keep := slices.IndexFunc(g.Conflicts, func(c Definition) bool { return c.Host == host })
	if keep < 0 && host != "" {
		return false
	}
	for i, c := range g.Conflicts {
		if i != keep {
			g.supersede(c)
			continue
		}
		c.Host = "" // its file there has been replaced since
		g.Replace(c)
	}
	g.Conflicts = nil
	return true
}

// ConflictHosts returns the hosts of the conflicting edits.
func (g *Guest) ConflictHosts() (hosts []string) {
	for _, c := range g.Conflicts {
		hosts = append(hosts, c.Host)
	}
	return hosts
}
