package settings

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/engine/activation"
)

// lockTimeout is how long Update waits for the record of the cluster.
const lockTimeout = 30 * time.Second

// missingError means that this host does not find the VG in which it has last read the settings.
type missingError struct{ vg string }

func (e missingError) Error() string {
	return fmt.Sprintf("volume group %s, which has them, was not found; check its storage paths or, if it is lost, see 'Lost storage' "+
		"in /usr/share/doc/virtlvm/how-to/recover-from-a-disaster.md", e.vg)
}

// Read returns the stored document, which the caller must not change. It takes no lock, and renews this host's copy.
func (k *Keeper) Read(ctx context.Context) (*Document, error) {
	ticket := k.tickets.Add(1)
	found, err := k.read(ctx)
	if err != nil {
		err = api.WrapError(api.KindOf(err), "cannot read the settings of the cluster: "+err.Error(), err)
	}
	if ctx.Err() == nil && !view.IsDisplay(ctx) { // neither a caller that gives up nor a display decides anything
		k.learn(ctx, ticket, found, err)
	}
	return &found.Document, err
}

func (k *Keeper) read(ctx context.Context) (stored, error) {
	lastVG := k.known.Load().VG
	found, _, err := k.readRecord(ctx, lastVG)
	if err != nil || !found.isEmpty() || lastVG == "" {
		return found, err
	}
	return k.confirmAbsence(view.New(ctx), lastVG) // the caller's listing may be older than the record
}

// readRecord searches a VG first. isRenewed means that the record has replaced a lost one.
func (k *Keeper) readRecord(ctx context.Context, vg string) (found stored, isRenewed bool, _ error) {
	rec, err := k.Records().Read(ctx, model.ClusterRecord, vg)
	if err != nil && !errors.Is(err, record.ErrNone) {
		return stored{}, false, err
	}
	doc, err := section.Read(rec)
	return storedIn(rec.Volume.VG, doc), rec.Sections[model.SectionRenewal.Name] != nil, err
}

// confirmAbsence reads again after the settings have vanished from a VG, and fails if that VG has vanished with them.
func (k *Keeper) confirmAbsence(ctx context.Context, vg string) (stored, error) {
	found, isRenewed, err := k.readRecord(ctx, vg)
	if err != nil || !found.isEmpty() || isRenewed {
		return found, err
	}
	volumes, err := k.Records().Engine.Inventory(ctx, vg)
	if err == nil && volumes == nil {
		missing := missingError{vg}
		err = api.WrapError(api.KindLocking, missing.Error(), missing)
	}
	return found, err
}

func storedIn(vg string, doc *Document) stored {
	if doc.isEmpty() {
		return stored{Document: *doc}
	}
	return stored{Document: *doc, VG: vg}
}

// ReadForChange is Read for an administrator who sets values. If the VG of the record has been missing since this daemon started,
// it may be lost, and the document is empty.
func (k *Keeper) ReadForChange(ctx context.Context) (*Document, error) {
	doc, err := k.Read(ctx)
	missing, isMissing := errors.AsType[missingError](err)
	if !isMissing || slices.ContainsFunc(k.Listed(), func(v model.Volume) bool { return v.VG == missing.vg }) {
		return doc, err
	}
	api.Warn(ctx, api.WarnOther, "", "the earlier settings are given up, because volume group %s was not found; if it returns, see "+
		"'The record of the cluster' in /usr/share/doc/virtlvm/reference/records.md", missing.vg)
	return &Document{}, nil
}

// Update changes the document under the lock of the record, for the command with a key, and returns the result. It creates a missing
// record, so call Read first: one in a missing VG must not get a rival.
func (k *Keeper) Update(ctx context.Context, key string, change func(*Document)) (*Document, error) {
	vgs, err := k.OpenVGs(ctx)
	if err != nil {
		return nil, err
	}
	var next *Document
	err = k.Records().WithCluster(ctx, activation.Owner{Key: key}, vgs, lockTimeout, func(writer *record.Writer) error {
		present, err := section.Read(writer.Record)
		if err != nil {
			return err
		}
		next = present.Clone()
		change(next)
		next = k.corrected(next)
		if err := section.Save(ctx, writer, next); err != nil {
			return err
		}
		k.learn(ctx, k.tickets.Add(1), storedIn(writer.Volume.VG, next), nil)
		return nil
	})
	return next, err
}
