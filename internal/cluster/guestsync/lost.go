package guestsync

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/cluster/record/registration"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/san/lvm"
)

// The renewal of a lost record.
//
// Steps:
//  1. Create a record with model.TagRenewed. A damaged record in an intact VG loses its registered tag and its content instead.
//  2. Tell the other hosts. Each forgets the registration, and keeps its copy and a former note with the restart policy.
//
// Commit point: step 1. From then on, every listing hides the lost record, wherever it turns up.
//
// After a crash: the hosts do step 2 at their next scan. The guest is not registered, and LostRegistration still describes it.

// Renew replaces a lost record with one that has no content, and leaves that locked. It can be repeated.
func (r *Registry) Renew(ctx context.Context, w activation.Owner, replacement record.Replacement) error {
	rank := r.engine.Now().UnixNano()
	for _, earlier := range r.engine.Catalog.CachedTagged(model.TagRecord + replacement.UUID) {
		rank = max(rank, earlier.Renewal()+1) // a clock may have been ahead
	}
	writer, err := r.records.Renew(ctx, w, replacement, rank)
	if err != nil {
		return err
	}
	r.AnnounceRecord(ctx, replacement.UUID, writer.Volume.VG)
	return nil
}

// LostRegistration returns what this host remembers of the registration of a guest that has no usable one.
func (r *Registry) LostRegistration(ctx context.Context, uuid string) registration.Remembered {
	noted := r.notes.get(uuid)
	if noted.VG == "" {
		noted = r.former.get(uuid)
	}
	if noted.VG == "" {
		return registration.Remembered{}
	}
	ending := noted.Ending
	if ending == endingUnknown {
		ending = r.askEnding(ctx, uuid, noted.ID)
	}
	return registration.Remembered{
		Registered: ending == endingUnknown, Unregistered: ending == endingKept, Protected: noted.Protected, HA: noted.HA,
		Rules: noted.Rules,
	}
}

// forgetDisplaced forgets the registrations whose records have been renewed.
func (r *Registry) forgetDisplaced() {
	for _, renewed := range r.engine.Catalog.CachedRenewals() {
		uuid, _ := renewed.HasTagOf(model.TagRecord)
		entry := r.memory(uuid).entry
		vg := r.notes.get(uuid).VG
		onlyNoted := !isListed(entry) && vg != "" && vg != renewed.VG && !renewed.HasTag(model.TagRegistered)
		if onlyNoted || renewed.Displaces(entry.Volume) {
			r.forget(uuid)
			r.engine.Health.Set(topicScan+vg, nil)
		}
	}
}

// lookForRenewals lists the other VGs before this host trusts a record that it could not read, or has not read since its start.
func (r *Registry) lookForRenewals(ctx context.Context, vg string, known []string) {
	isUnread := func(uuid string) bool {
		entry := r.memory(uuid).entry
		return entry.Guest == nil || entry.Err != nil
	}
	if !slices.ContainsFunc(known, isUnread) {
		return
	}
	for _, other := range r.engine.Scope.KnownVGs() {
		if other != vg {
			_, _ = r.engine.Catalog.List(ctx, other) //nolint:errcheck // the scan of that VG reports it
		}
	}
}

// retireDisplaced turns the lost records that have returned into outdated volumes, which keep their content and can be deleted.
func (r *Registry) retireDisplaced(ctx context.Context, listing *inventory.Listing) {
	lacksLUN := func(g lvm.VG) bool { return g.Name == listing.VG && g.MissingPVs > 0 }
	if slices.ContainsFunc(r.engine.Scope.VGs(), lacksLUN) {
		return
	}
	for _, renewed := range r.engine.Catalog.CachedRenewals() {
		lost := listing.ByName[renewed.LV]
		if !renewed.Displaces(lost) {
			continue
		}
		uuid, _ := lost.HasTagOf(model.TagRecord)
		own := slices.DeleteFunc(slices.Clone(lost.Tags), func(tag string) bool { return model.IsInherited(tag) || tag == model.TagSuperseded })
		err := r.engine.Editor.Retag(ctx, registryWork(uuid), lost, []string{model.TagSuperseded, model.TagReplaced + uuid}, own)
		if err != nil {
			r.logFailure(uuid, err)
			continue
		}
		text := fmt.Sprintf("the lost record %s has returned, and is outdated because %s has replaced it", lost.Name(), renewed.Name())
		r.engine.Health.Event(api.EventGuest, r.nameOf(uuid), text)
	}
}

func strandedError(vg string) error {
	return undetermined("its record is in volume group %s, which was not found on this host", vg)
}

// explainUnread gives all failed reads of a record in a missing VG the same error.
func (r *Registry) explainUnread(ctx context.Context, uuid string, err error) error {
	if err == nil || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if vg := r.Stranded(ctx, uuid); vg != "" {
		return strandedError(vg)
	}
	return err
}

// recordLost returns the alarm about a record that cannot be read.
func (r *Registry) recordLost(uuid string, err error) *alarm.Problem {
	name := r.nameOf(uuid)
	remedy := api.Textf("check the storage paths; if the guest's disks are lost, run %s; if only its record is, run %s",
		message.Restore(name), api.Advise("virtlvm guest register %s --renew", name))
	return alarm.RecordLost.If(err, alarm.About{Guest: name, UUID: uuid, Remedy: remedy.Message, Advised: remedy.Remedies})
}

// reportVanished raises an alarm while a guest that this host defines has lost its automatic restart together with its record.
func (r *Registry) reportVanished(ctx context.Context, uuid string) {
	if r.former.get(uuid).HA == nil || r.notes.has(uuid) || isListed(r.memory(uuid).entry) {
		return
	}
	var problem *alarm.Problem
	exists := r.nameOf(uuid) != uuid && r.CheckNotDeleted(uuid) == nil
	if exists && r.LostRegistration(ctx, uuid).Registered {
		problem = r.recordLost(uuid, errors.New("its record has disappeared, so it is no longer restarted automatically"))
	}
	r.engine.Health.Set(topicGuest+uuid, problem)
}
