package deps

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/copies"
	"virtlvm/internal/disk/capacity"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/libvirt/domain"
)

// FormatRaw is storage.Raw.
//
//go:fix inline
const FormatRaw = storage.Raw

// FormatQcow2 is storage.Qcow2.
//
//go:fix inline
const FormatQcow2 = storage.Qcow2

// MaxSize is copyplan.MaxSize.
//
//go:fix inline
const MaxSize = copyplan.MaxSize

// Sector is copyplan.Sector.
//
//go:fix inline
const Sector = copyplan.Sector

// Sizer is copyplan.Sizer.
//
//go:fix inline
type Sizer = copyplan.Sizer

// CopyPlan is copies.Plan.
//
//go:fix inline
type CopyPlan = copies.Plan

// KeySpace is copyplan.KeySpace.
//
//go:fix inline
func KeySpace(image storage.Layer) int64 {
	return copyplan.KeySpace(image)
}

// CheckFormat is copyplan.CheckFormat.
//
//go:fix inline
func CheckFormat(format *string, otherwise string) error {
	return copyplan.CheckFormat(format, otherwise)
}

// RoundUp is copyplan.RoundUp.
//
//go:fix inline
func RoundUp(n, unit int64) int64 {
	return copyplan.RoundUp(n, unit)
}

// EmptySize is copyplan.EmptySize.
//
//go:fix inline
func EmptySize(spec qemuimg.ImageSpec) int64 {
	return copyplan.EmptySize(spec)
}

// Convertible is copyplan.Convertible.
//
//go:fix inline
func Convertible(src storage.Volume, flatten bool) error {
	return copyplan.Convertible(src, flatten)
}

// Openable is copyplan.Openable.
//
//go:fix inline
func Openable(chain []storage.Layer) bool {
	return copyplan.Openable(chain)
}

// MissingFormatTags is copyplan.MissingFormatTags.
//
//go:fix inline
func MissingFormatTags(v model.Volume, tags []string) (missing []string) {
	return copyplan.MissingFormatTags(v, tags)
}

// ThinFormat is copyplan.ThinFormat.
//
//go:fix inline
func ThinFormat(thin bool, format *string) error {
	return copyplan.ThinFormat(thin, format)
}

// IsThinTag is copyplan.IsThinTag.
//
//go:fix inline
func IsThinTag(tag string) bool {
	return copyplan.IsThinTag(tag)
}

// WithoutThin is copyplan.WithoutThin.
//
//go:fix inline
func WithoutThin(tags []string) []string {
	return copyplan.WithoutThin(tags)
}

// WithThin is copyplan.WithThin.
//
//go:fix inline
func WithThin(tags []string, virtual int64) []string {
	return copyplan.WithThin(tags, virtual)
}

// IsThin is copyplan.IsThin.
//
//go:fix inline
func IsThin(tags []string) bool {
	return copyplan.IsThin(tags)
}

// RunningUse is copies.RunningUse.
//
//go:fix inline
func RunningUse(v storage.Volume, guest string) (api.VolumeUse, error) {
	return copies.RunningUse(v, guest)
}

// Head is copies.Head.
//
//go:fix inline
func Head(volume string, size int64) string {
	return copies.Head(volume, size)
}

// DiskVolumeName is copies.DiskVolumeName.
//
//go:fix inline
func DiskVolumeName(vg, guest, target string) string {
	return copies.DiskVolumeName(vg, guest, target)
}

// Taken is copies.Taken.
//
//go:fix inline
func Taken(v model.Volume, remedy string) error {
	return copies.Taken(v, remedy)
}

// CheckComplete is copies.CheckComplete.
//
//go:fix inline
func CheckComplete(v model.Volume) error {
	return copies.CheckComplete(v)
}

// Unreplaced is copies.Unreplaced.
//
//go:fix inline
func Unreplaced(v model.Volume, planned model.VolumeID) error {
	return copies.Unreplaced(v, planned)
}

// NoSpace is capacity.NoSpace.
//
//go:fix inline
func NoSpace(vg string, need, free int64) error {
	return capacity.NoSpace(vg, need, free)
}

// PlanContent is copies.Plan.Choose.
//
//go:fix inline
func PlanContent(p *CopyPlan, src storage.Volume, dir string) error {
	return p.Choose(src, dir)
}

// RecordFormat is copies.Sources.RecordFormat.
//
//go:fix inline
func RecordFormat(ctx context.Context, d Deps, w activation.Work, name string) {
	d.Sources().RecordFormat(ctx, w, name)
}

// DescribeSource is copies.Sources.Choose.
//
//go:fix inline
func (d Deps) DescribeSource(ctx context.Context, p *CopyPlan, src model.Volume, dir string) (storage.Volume, error) {
	return d.Sources().Choose(ctx, p, src, dir)
}

// OpenSource is copies.Sources.Open.
//
//go:fix inline
func (d Deps) OpenSource(ctx context.Context, w activation.Work, p *CopyPlan, src model.Volume) (virtual, need int64, err error) {
	return d.Sources().Open(ctx, w, p, src)
}

// Describe is copies.Sources.Describe.
//
//go:fix inline
func (d Deps) Describe(ctx context.Context, v model.Volume, format string, op storage.Operation) (storage.Volume, error) {
	return d.Sources().Describe(ctx, v, format, op)
}

// AcquireLayers is copies.Sources.AcquireLayers.
//
//go:fix inline
func (d Deps) AcquireLayers(ctx context.Context, w activation.Work, chain []storage.Layer) error {
	return d.Sources().AcquireLayers(ctx, w, chain)
}

// StoredBacking is copies.Sources.StoredBacking.
//
//go:fix inline
func (d Deps) StoredBacking(ctx context.Context, v model.Volume) (string, error) {
	return d.Sources().StoredBacking(ctx, v)
}

// Readable is copies.Sources.Readable.
//
//go:fix inline
func (d Deps) Readable(ctx context.Context, src model.Volume, shared bool) error {
	return d.Sources().Readable(ctx, src, shared)
}

// ReadFileImage is copies.Sources.ReadFileImage.
//
//go:fix inline
func (d Deps) ReadFileImage(ctx context.Context, v *storage.Volume, f hostfile.File, disk domain.Disk) error {
	return d.Sources().ReadFileImage(ctx, v, f, disk)
}

// CreateTarget is copies.Destinations.CreateTarget.
//
//go:fix inline
func (d Deps) CreateTarget(ctx context.Context, src storage.Volume, path, format string, shallow bool) error {
	return d.Destinations().CreateTarget(ctx, src, path, format, shallow)
}

// MakeRoom is copies.Destinations.MakeRoom.
//
//go:fix inline
func (d Deps) MakeRoom(ctx context.Context, w activation.Work, v model.Volume, size int64) (model.Volume, error) {
	return d.Destinations().MakeRoom(ctx, w, v, size)
}

// Trim is copies.Destinations.Trim.
//
//go:fix inline
func (d Deps) Trim(ctx context.Context, w activation.Work, v model.Volume, virtual int64, wipe bool) error {
	return d.Destinations().Trim(ctx, w, v, virtual, wipe)
}

// TrimCopy is copies.Destinations.TrimCopy.
//
//go:fix inline
func (d Deps) TrimCopy(ctx context.Context, w activation.Work, v model.Volume, tags []string) error {
	return d.Destinations().TrimCopy(ctx, w, v, tags)
}

// UnusedName is copies.Destinations.UnusedName.
//
//go:fix inline
func (d Deps) UnusedName(ctx context.Context, name string) (string, error) {
	return d.Destinations().UnusedName(ctx, name)
}

// NewDiskName is copies.Destinations.NewDiskName.
//
//go:fix inline
func (d Deps) NewDiskName(ctx context.Context, vg, guest, target string) string {
	return d.Destinations().NewDiskName(ctx, vg, guest, target)
}
