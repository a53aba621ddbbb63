package record

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
)

// Renewal names the command that has replaced a lost record. As a section, it also keeps the new record from being removed as
// empty, which would let the lost one apply again if it returned.
type Renewal struct {
	Version int    `json:"version"`
	Command string `json:"command"`
}

// Renewals is the section with the Renewal.
var Renewals = Section[Renewal]{
	Document: model.SectionRenewal, What: "renewal",
	New:   func(Record) *Renewal { return &Renewal{Version: 1} },
	Empty: func(r *Renewal) bool { return r.Command == "" },
}

// errOnlyLayers means that snapshot layers are all that this host finds of a record.
var errOnlyLayers = errors.New("the record of the snapshot layers is missing")

// IsLost reports whether an error means that a record is damaged, or is missing although snapshot layers need it.
func IsLost(err error) bool { return IsDamaged(err) || errors.Is(err, errOnlyLayers) }

// Replacement describes the record that takes the place of a lost one.
type Replacement struct {
	UUID, Name string
	// VG takes the new volume. A damaged record keeps its own, unless that is in one of LostVGs.
	VG      string
	LostVGs []string
}

// Renew gives a guest a record without content, and leaves it locked. rank becomes the value of its model.TagRenewed. It never
// overwrites a readable record, and can be repeated.
func (s Store) Renew(ctx context.Context, w activation.Owner, r Replacement, rank int64) (*Writer, error) {
	v, err := s.volumeForRenewal(ctx, w, r, fmt.Sprint(model.TagRenewed, rank))
	if err != nil {
		return nil, err
	}
	wr, err := s.load(ctx, w, v)
	if IsDamaged(err) {
		wr, err = s.reset(ctx, w, v)
	}
	if err != nil {
		return nil, unreadable(v, err)
	}

	renewal, err := Renewals.Read(wr.Record)
	if err != nil {
		return nil, err
	}
	if len(wr.Sections) > 0 && renewal.Command != w.Key {
		return nil, api.Errorf(api.KindInUse, "the record %s has returned, or another command has replaced it; repeat the command", v.Name())
	}
	renewal.Command = w.Key
	wr.Name = r.Name
	return &wr, Renewals.Save(ctx, &wr, renewal)
}

func (s Store) volumeForRenewal(ctx context.Context, w activation.Owner, r Replacement, tag string) (model.Volume, error) {
	v, err := s.locate(ctx, r.UUID, "")
	isMissing := errors.Is(err, ErrNone) || errors.Is(err, errOnlyLayers)
	if err != nil && !isMissing {
		return model.Volume{}, err
	}
	if isMissing || slices.Contains(r.LostVGs, v.VG) {
		return s.create(ctx, w, r.UUID, r.VG, tag)
	}
	return s.Engine.Acquire(ctx, w, v.Name(), model.RoleMirror)
}

// reset ends the registration in a damaged record, and makes it blank.
func (s Store) reset(ctx context.Context, w activation.Owner, v model.Volume) (Writer, error) {
	if v.HasTag(model.TagRegistered) {
		tags := slices.Concat(v.TagsWith(model.TagEdited), v.TagsWith(model.TagStopped), []string{model.TagRegistered})
		if err := s.Engine.Retag(ctx, w, v, nil, tags); err != nil {
			return Writer{}, err
		}
	}
	_, err := withDevice(ctx, s.path(v), func(d device) (int, error) { return d.WriteAt(make([]byte, dataStart), 0) })
	if err != nil {
		return Writer{}, err
	}
	wr, err := s.load(ctx, w, v)
	if errors.Is(err, errBlank) {
		return wr, nil
	}
	return wr, err
}
