package locking

import (
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/san/lease"
	"virtlvm/internal/san/lvm"
)

// Retired reports whether an entry of a VG's lockspace is that of a removed host which has not joined since.
func (sc *Scope) Retired(vg string, h lease.Host) bool {
	return h.State == model.HostDead && slices.ContainsFunc(sc.VGs(), func(g lvm.VG) bool {
		_, generation := model.Removals(g.Tags, h.Name)
		return g.Name == vg && h.Gen <= generation
	})
}

// Removed reports whether a host was removed from a managed VG and has not been set up again, as of the last survey.
func (sc *Scope) Removed(host string) bool {
	return slices.ContainsFunc(sc.VGs(), func(g lvm.VG) bool {
		tags, _ := model.Removals(g.Tags, host)
		return len(tags) > 0 && sc.IsManaged(g.Name)
	})
}

// CheckMember fails if this host was removed. It has then missed deletions and renames, so its definitions can refer
// to the volumes of other guests.
func (sc *Scope) CheckMember() error {
	if !sc.Removed(sc.Host) {
		return nil
	}
	return api.Errorf(api.KindForbidden, "%s was removed from the cluster, so it starts no guest on the shared storage; "+
		"to join again, run %s", sc.Host, api.Advise("virtlvm setup"))
}
