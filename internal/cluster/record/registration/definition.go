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
	if strings.HasPrefix(text, "<!--") {
		if _, rest, found := strings.Cut(text, "-->"); found {
			text = strings.TrimSpace(rest)
		}
	}

	return Definition{
		XML:    text + "\n",
		Digest: fmt.Sprintf("%x", sha256.Sum256([]byte(text))),
		Host:   host,
		Time:   modified.UTC(),
	}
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
	Current   Relation = iota // the copy and the record agree
	Outdated                  // the record is newer, and nothing is lost by replacing the copy
	Edited                    // the copy is newer
	Diverged                  // both have changed
	Unrelated                 // the copy is set aside: it is an old one of unknown origin, or an impossible rename
)

// Compare relates the digest of a host's copy to that in the record. An empty digest means that there is no content.
// A missing copy is never an edit, because 'virsh undefine' also deletes the state.
func (b Base) Compare(local, stored string) Relation {
	copyChanged := local != b.Local
	recordChanged := stored != b.Stored

	switch {
	case local == stored:
		return Current
	case local == "":
		return Outdated
	case !copyChanged && !recordChanged:
		return Current
	case !copyChanged:
		return Outdated
	case !recordChanged:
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
	if g.Run.IsShutOff() {
		return true
	}

	offered, err := domain.ReadOutline([]byte(d.XML))
	if err != nil {
		return false
	}
	stored, err := domain.ReadOutline([]byte(g.Definition.XML))
	if err != nil {
		return false
	}
	return offered.Name == stored.Name
}

// Relate says how a host's definition relates to the stored one. Unlike Base.Compare, it also considers the history of
// the definition, the known conflicts, and whether the record can take the host's definition now.
func (g *Guest) Relate(local Definition, base Base) Relation {
	relation := base.Compare(local.Digest, g.Definition.Digest)
	switch {
	case relation == Current, relation == Outdated:
		return relation
	case !g.CanTake(local):
		return Unrelated
	case relation == Edited:
		return Edited
	}
	return g.relateDiverged(local, base)
}

// relateDiverged decides whether a definition that differs from both its base and the stored one is a new conflict.
func (g *Guest) relateDiverged(local Definition, base Base) Relation {
	keptAsConflict := slices.ContainsFunc(g.Conflicts, func(c Definition) bool { return c.Digest == local.Digest })

	// A definition that the record has superseded or rejected since the base cannot be news to it.
	sinceBase := g.Earlier[lastIndex(g.Earlier, base.Stored)+1:]
	alreadySeen := slices.Contains(sinceBase, local.Digest)

	neverAgreed := base == Base{}
	isOld := alreadySeen || !local.Time.After(g.Definition.Time)

	switch {
	case keptAsConflict:
		return Outdated
	case neverAgreed && isOld:
		return Unrelated
	case alreadySeen:
		return Outdated
	}
	return Diverged
}

// lastIndex returns the index of the last occurrence of s, or -1.
func lastIndex(all []string, s string) int {
	for i, other := range slices.Backward(all) {
		if other == s {
			return i
		}
	}
	return -1
}

// Merge stores a host's definition if it is an edit, or keeps it as a conflict in place of that host's previous one.
func (g *Guest) Merge(local Definition, base Base) {
	switch g.Relate(local, base) {
	case Edited:
		g.Replace(local)
	case Diverged:
		g.Conflicts = slices.DeleteFunc(g.Conflicts, func(c Definition) bool { return c.Host == local.Host })
		g.Conflicts = append(g.Conflicts, local)
	case Current, Outdated, Unrelated: // the record needs nothing from that host
	}
}

// Replace makes a definition the stored one.
func (g *Guest) Replace(d Definition) {
	if d.Digest == g.Definition.Digest {
		return
	}

	if g.Firmware == (Firmware{}) { // the stored NVRAM belongs to the outgoing definition
		g.AdoptFirmware(g.Definition)
	}
	g.supersede(g.Definition)
	g.Definition = d
}

// supersede adds a definition to Earlier, and drops the oldest entries beyond maxEarlier.
func (g *Guest) supersede(d Definition) {
	g.Earlier = append(g.Earlier, d.Digest)
	g.Earlier = g.Earlier[max(0, len(g.Earlier)-maxEarlier):]
}

// Resolve ends all conflicts in favour of a host's edit, or of the stored definition if host is empty. If that host has
// no conflicting edit, it changes nothing and returns false.
func (g *Guest) Resolve(host string) bool {
	winner := slices.IndexFunc(g.Conflicts, func(c Definition) bool { return c.Host == host })
	if winner < 0 && host != "" {
		return false
	}

	for i, conflict := range g.Conflicts {
		if i != winner {
			g.supersede(conflict)
			continue
		}
		conflict.Host = "" // its file there has been replaced since
		g.Replace(conflict)
	}
	g.Conflicts = nil
	return true
}

// ConflictHosts returns the hosts of the conflicting edits.
func (g *Guest) ConflictHosts() []string {
	var hosts []string
	for _, c := range g.Conflicts {
		hosts = append(hosts, c.Host)
	}
	return hosts
}
