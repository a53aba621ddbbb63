package lookup

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

// Origin says why a copy is the current one.
type Origin string

// Origins. Each completes the sentence "The guest is taken from HOST, ...".
const (
	OriginRunning    Origin = "where it runs"
	OriginSaved      Origin = "which has its managed-save image"
	OriginRecord     Origin = "which follows its record"
	OriginLastRun    Origin = "where it last ran"
	OriginDefinition Origin = "which has its newest definition"
)

// Guest is what a guest is now.
type Guest struct {
	// Copy is the current definition, with its disks and state files.
	Copy
	Origin Origin
	// SavedOn is the host that has a managed-save image, even if that host is down and only the record says so.
	SavedOn string
	// Copies are those of all hosts that answered. For a guest that runs on this host, no other is asked.
	Copies []Copy
	// Hosts tells which hosts answered.
	Hosts Hosts

	holder       string // last locked its disks; read only where it matters
	holderUnread error

	asked, here string // the name in the request, and this host
	namesakes   []Copy // other guests with that name
	dispute     string // why the choice of the copy may be wrong
	unverified  bool   // the dispute is due to an unreadable run or volume
	repair      string // what ends the dispute without a choice by the administrator, if anything
	unrefreshed error  // why this host's copy may not be the record's

	unlocated       error // why it may be running on a silent host
	lockedElsewhere bool  // a silent host holds one of its volumes
}

// doubtful returns the hosts that may have a more recent copy. For a registered guest, the record speaks for them.
func (g Guest) doubtful() Hosts {
	if g.Registered {
		return Hosts{}
	}
	return g.Hosts
}

// On returns the copy on a host.
func (g Guest) On(host string) (Copy, bool) {
	i := slices.IndexFunc(g.Copies, func(c Copy) bool { return c.Host == host })
	if i < 0 {
		return Copy{}, false
	}
	return g.Copies[i], true
}

// HasTarget reports whether the definition on any host has a disk with a target.
func (g Guest) HasTarget(target string) bool {
	return slices.ContainsFunc(g.Copies, func(c Copy) bool {
		return slices.ContainsFunc(c.Disks, func(d Disk) bool { return d.Target == target })
	})
}

// Differences describes the disks of the other hosts that are not those of the current copy.
func (g Guest) Differences() (all []string) {
	for _, c := range g.Copies {
		all = append(all, differences(c, g.Copy)...)
	}
	return all
}

// Stale says why a host's copy must not be started or registered in place of the current one, or returns "".
func (g Guest) Stale(host string) string {
	c, _ := g.On(host)
	isComparable := c.described() && g.described()
	if g.Registered || g.Disputed() || !isComparable {
		return ""
	}
	if differing := differences(c, g.Copy); len(differing) > 0 {
		return fmt.Sprintf("its disks are not those on %s, %s: %s", g.Host, g.Origin, strings.Join(differing, "; "))
	}
	if g.Origin != OriginDefinition && !maps.Equal(c.StateFiles, g.StateFiles) {
		return fmt.Sprintf("its newest NVRAM and TPM state is on %s, %s", g.Host, g.Origin)
	}
	return ""
}

// Unchecked lists the live hosts whose copies could not be compared.
func (g Guest) Unchecked() []string {
	hosts := slices.Sorted(maps.Keys(g.doubtful().Silent))
	for _, c := range g.Copies {
		if !c.described() {
			hosts = append(hosts, c.Host)
		}
	}
	return hosts
}

// Disputed reports whether the definitions differ and nothing shows which is the current one.
func (g Guest) Disputed() bool { return g.dispute != "" }

// CheckHere refuses a guest that this host cannot work on because it has another name, or runs or is locked elsewhere.
func (g Guest) CheckHere() error {
	switch {
	case g.lockedElsewhere:
		return g.unlocated
	case g.Running() && g.Host != g.here:
		return inUse("guest %s is running on %s; repeat the command with --host %[2]s", g.asked, g.Host)
	case g.Name != g.asked && g.Host == g.here:
		return inUse("guest %s is named %s on %s, %s; use that name", g.asked, g.Name, g.Host, g.Origin)
	}
	return g.CheckRefreshed()
}

// CheckRefreshed refuses a registered guest whose copy on this host could not be reconciled with its record.
func (g Guest) CheckRefreshed() error { return g.unrefreshed }

// CheckCurrent is CheckHere for a command that needs the current disks in this host's definition.
func (g Guest) CheckCurrent() error {
	local, _ := g.On(g.here)
	if err := g.CheckHere(); err != nil {
		return err
	}
	if g.unverified { // this host's copy may be outdated
		return g.CheckCertain()
	}
	differing := differences(local, g.Copy)
	if len(differing) > 0 && g.dispute == "" {
		return inUse("the definition of guest %s on %s is not the one on %s, %s: %s; repeat the command with --host %s, or %s",
			g.asked, g.here, g.Host, g.Origin, strings.Join(differing, "; "), g.Host, resolveAdvice(g.asked, anyHost))
	}
	return nil
}

// CheckNotStale is for a command that replaces another host's copy with this host's, including its state files.
func (g Guest) CheckNotStale() error {
	if why := g.Stale(g.here); why != "" {
		return inUse("the copy of guest %s on %s is outdated: %s; repeat the command with --host %s, or %s",
			g.asked, g.here, why, g.Host, resolveAdvice(g.asked, anyHost))
	}
	return nil
}

// CheckCertain refuses a guest whose current copy cannot be determined. A command that destroys data calls it. A host
// that is down does not count: the command must check its steps against the storage.
func (g Guest) CheckCertain() error {
	if g.dispute != "" && !g.Running() {
		return inUse("cannot determine the current definition of guest %s: %s; %s",
			g.asked, strings.Join(append([]string{g.dispute}, g.Differences()...), "; "), g.disputeAdvice(g.asked))
	}
	if err := g.doubtful().Err(); err != nil && !g.Running() {
		return undetermined("cannot determine where guest %s last ran: %v; see %s", g.asked, err, api.Advise("virtlvm host list"))
	}
	return nil
}

// CheckUnique verifies that no other guest has the requested name. It reports an unreachable host, as api.KindUnknown,
// only if no other host has such a guest.
func (g Guest) CheckUnique() error {
	if len(g.namesakes) > 0 {
		return inUse("another guest named %s already exists on %s; specify an unused name", g.asked, g.namesakes[0].Host)
	}
	if err := g.Hosts.Err(); err != nil {
		return undetermined("cannot determine whether another host has a guest named %s: %v; see %s",
			g.asked, err, api.Advise("virtlvm host list"))
	}
	return nil
}

// CheckNotSaved refuses a guest that has a managed-save image, or may have one on the host that last locked its disks.
func (g Guest) CheckNotSaved() error {
	if g.holderUnread != nil && len(g.doubtful().Silent) > 0 {
		return undetermined("cannot determine whether guest %s has a managed-save image on a host that does not answer: %v; see %s",
			g.asked, g.holderUnread, api.Advise("virtlvm host list"))
	}
	if err := g.doubtful().Silent[g.holder]; err != nil {
		return undetermined("cannot determine whether guest %s has a managed-save image on %s, which last used its disks: %v; see %s",
			g.asked, g.holder, err, api.Advise("virtlvm host list"))
	}
	if g.SavedOn == "" || g.Running() {
		return nil
	}
	return inUse("guest %s has a managed-save image on %s that depends on its current disks and devices; "+
		"start the guest, or discard the image with %s", g.asked, g.SavedOn, g.discardAdvice())
}

// CheckNotSavedElsewhere is for a command that only reads the disks. Locking them on another host would prevent the
// guest from resuming.
func (g Guest) CheckNotSavedElsewhere() error {
	if g.SavedOn == "" || g.SavedOn == g.here || g.Running() {
		return nil
	}
	return inUse("guest %s has a managed-save image on %s, and could not resume after %s had locked its disks; "+
		"run the command on %[2]s, or discard the image with %[4]s", g.asked, g.SavedOn, g.here, g.discardAdvice())
}

func (g Guest) discardAdvice() api.Remedy {
	if _, answered := g.On(g.SavedOn); answered {
		return api.AdviseOn(g.SavedOn, "virsh managedsave-remove %s", g.asked)
	}
	return api.Advise("virtlvm guest start %s --discard-saved", g.asked)
}

// Caveats lists what a copy of the guest that this host makes may miss.
func (g Guest) Caveats() (all []string) {
	if g.Running() {
		return nil
	}
	local, _ := g.On(g.here)
	if g.dispute != "" {
		all = append(all, "its current definition cannot be determined: "+g.dispute)
	}
	if g.Host != g.here && !local.same(g.Copy) {
		all = append(all, fmt.Sprintf("the definition, NVRAM or TPM state differs on %s, %s", g.Host, g.Origin))
	}
	for _, c := range g.Copies {
		all = append(all, differences(c, local)...)
		if !c.described() && !g.Registered {
			all = append(all, fmt.Sprintf("the definition on %s was not compared, because it is unreadable", c.Host))
		}
	}
	for _, host := range slices.Sorted(maps.Keys(g.doubtful().Silent)) {
		all = append(all, fmt.Sprintf("%s is unreachable, so any disk, definition or state that only it has was missed", host))
	}
	for _, host := range g.doubtful().Down {
		all = append(all, fmt.Sprintf("%s is down, so any disk, definition or state that only it has was missed", host))
	}
	return all
}

// disputeAdvice says how to end the dispute about the guest with a name.
func (g Guest) disputeAdvice(name string) api.Text {
	if g.repair != "" {
		return api.Textf("%s, or %s", g.repair, resolveAdvice(name, anyHost))
	}
	return resolveAdvice(name, anyHost)
}

// anyHost leaves the choice to the user.
const anyHost = api.Literal("HOST")

// resolveAdvice takes the name of a host, or anyHost.
func resolveAdvice(guest string, host any) api.Text {
	return api.Textf("select the right definition with %s", api.Advise("virtlvm guest resolve %s --keep %s", guest, host))
}
