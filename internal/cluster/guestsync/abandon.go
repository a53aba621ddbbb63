package guestsync

import (
	"context"
	"maps"

	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/peer/hosts"
)

// Stranded returns the VG in which this host last saw a guest's record, if LVM does not find that VG, and otherwise "".
// The VG may be removed or merely unreachable.
func (r *Registry) Stranded(ctx context.Context, uuid string) string {
	vg := r.notes.get(uuid).VG
	if vg == "" || !r.engine.Settings().Scope(vg) {
		return ""
	}

	listing, err := r.engine.Catalog.List(ctx, vg)
	if err != nil || listing != nil { // an error does not prove that the VG is missing
		return ""
	}
	return vg
}

// forgetStranded ends a registration on this host without access to its record. This host keeps its copy.
func (r *Registry) forgetStranded(uuid, vg string) {
	r.logFailure(uuid, r.noteEnding(uuid, endingAbandoned))
	r.engine.Catalog.ForgetRecord(vg, uuid)
	r.forget(uuid)
	r.engine.Health.Set(topicScan+vg, nil)
}

// Abandon ends the registration of a guest whose record is in a VG that no live host finds. Every host keeps its copy.
func (r *Registry) Abandon(ctx context.Context, uuid, vg string) error {
	if _, held := r.recordHold(uuid); held {
		return inUse("it is running and holds its record; restore the paths to volume group %s, or stop the guest first", vg)
	}

	// The first round only asks, so that no host forgets the guest while another can see its record.
	group := hosts.Others(ctx, r.engine.Cluster, r.engine.Host)
	failed := map[string]error{}
	for _, commit := range []bool{false, true} {
		query := abandonQuery{UUID: uuid, VG: vg, Commit: commit}
		visible, missing := hosts.Ask(ctx, group, r.engine.Remote.Branching("abandons on"), callAbandon, nil, query)
		maps.Copy(failed, missing.Except(hosts.Down).ByHost())
		for _, answer := range visible {
			if answer.Value {
				return inUse("its record is in volume group %s, which %s can access but %s cannot; "+
					"restore the storage paths, or unregister it with --host %[2]s", vg, answer.Host, r.engine.Host)
			}
		}
	}

	r.forgetStranded(uuid, vg)
	warnHosts(ctx, failed, "may still consider it registered")
	return nil
}

// abandonQuery is the request of callAbandon, which is answered with whether the record is visible.
type abandonQuery struct {
	UUID   string `json:"uuid"`
	VG     string `json:"vg"`
	Commit bool   `json:"commit,omitempty"`
}

// answerAbandon reports whether this host finds the guest registered in the VG. If it does not find the VG either, it
// forgets the guest when the query commits.
func (r *Registry) answerAbandon(ctx context.Context, _ string, query abandonQuery) (visible bool, err error) {
	if err := statesync.CheckUUID(query.UUID); err != nil {
		return false, err
	}
	if query.VG == "" || r.notes.get(query.UUID).VG != query.VG {
		return false, nil
	}

	if r.Stranded(ctx, query.UUID) == "" {
		r.Scan(ctx, query.VG)
		return r.notes.has(query.UUID), nil
	}
	if query.Commit {
		r.forgetStranded(query.UUID, query.VG)
	}
	return false, nil
}
