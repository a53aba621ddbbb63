package guestsync

import (
	"context"
)

// Stranded returns the VG in which this host last saw a guest's record, if LVM does not find that VG, and otherwise "".
// The VG may be removed or merely unreachable.
func (r *Registry) Stranded(ctx context.Context, uuid string) string {
	vg := r.notes.get(uuid).VG
	if vg == "" || !r.engine.Settings().Scope(vg) {
		return ""
	}
	if inv, err := r.engine.Catalog.List(ctx, vg); err != nil || inv != nil {
		return ""
	}
	return vg
}

func (r *Registry) forgetStranded(uuid, vg string) {
	r.logFailure(uuid, r.noteEnding(uuid, endingAbandoned))
	r.engine.Catalog.ForgetRecord(vg, uuid)
	r.forget(uuid)
	r.engine.Health.Set(topicScan+vg, nil)
}

// Abandon ends the registration of a guest whose record is in a VG that no live host finds. Every host keeps its copy.
func (r *Registry) Abandon(ctx context.Context, uuid, vg string) (err error) {
	if _, held := r.recordHold(uuid); held {
		return inUse("it is running and holds its record; restore the paths to volume group %s, or stop the guest first", vg)
	}
	hosts, failed := r.otherHosts(ctx), map[string]error{}
	for _, q := range []abandonQuery{{UUID: uuid, VG: vg}, {UUID: uuid, VG: vg, Commit: true}} {
		for _, host := range hosts {
			visible, err := callAbandon.Do(ctx, r.engine.Remote, host, q)
			if err != nil {
				failed[host] = err
			} else if visible {
				return inUse("its record is in volume group %s, which %s can access but %s cannot; restore the storage paths, or unregister it with --host %[2]s", vg, host, r.engine.Host)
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

func (r *Registry) answerAbandon(ctx context.Context, _ string, q abandonQuery) (visible bool, err error) {
	if err := checkUUID(q.UUID); err != nil || r.notes.get(q.UUID).VG != q.VG || q.VG == "" {
		return false, err
	}
	if r.Stranded(ctx, q.UUID) == "" {
		r.Scan(ctx, q.VG)
		return r.notes.get(q.UUID).VG != "", nil
	}
	if q.Commit {
		r.forgetStranded(q.UUID, q.VG)
	}
	return false, nil
}
