// Package copies opens the sources of copies and prepares their destinations. Package copyplan decides how they are copied.
package copies

import (
	"cmp"
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/disk/copyplan"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
)

const mebibyte = 1 << 20

func device(volume string) string { return "/dev/" + volume }

// Sources describes, checks and acquires the images that commands read.
type Sources struct {
	Engine interface {
		Lookup(ctx context.Context, name string) (model.Volume, error)
		Describe(ctx context.Context, v model.Volume, format string) storage.Volume
		HoldsOf(id model.VolumeID) []model.Hold
		Free(ctx context.Context, w activation.Owner, v model.Volume, role model.Role) error
		Acquire(ctx context.Context, w activation.Owner, name string, role model.Role) (model.Volume, error)
		Retag(ctx context.Context, w activation.Owner, v model.Volume, add, del []string) error
	}
	Sizer    copyplan.Sizer
	Files    *hostfile.FS
	Resolver *domain.Resolver
	Host     string
}

// Describe returns the storage model of a volume, or refuses an operation that would not preserve it.
func (s Sources) Describe(ctx context.Context, v model.Volume, format string, op storage.Operation) (storage.Volume, error) {
	if err := copyplan.CheckFormat(&format, ""); err != nil {
		return storage.Volume{}, err
	}
	content := s.Engine.Describe(ctx, v, format)
	return content, cmp.Or(content.Check(op), content.CheckLockable(s.Host))
}

// Readable returns nil if no guest can write the source, so that it can be copied.
func (s Sources) Readable(ctx context.Context, src model.Volume, shared bool) error {
	if err := managedlv.CheckComplete(src); err != nil {
		return err
	}
	for _, h := range s.Engine.HoldsOf(src.ID) {
		onlyReads := h.Role == model.RoleReadOnly || h.Role == model.RoleBacking
		if !model.IsGuest(h.Owner) || (shared && onlyReads) {
			continue
		}
		const refusal = "%s is in use on %s by %s as a %s disk; stop the guest, or "
		if onlyReads {
			return api.Errorf(api.KindInUse, refusal+"run %s",
				src.Name(), s.Host, h.Subject(), h.Role, api.Advise("virtlvm volume copy %s VG/LV --shared", src.Name()))
		}
		return api.Errorf(api.KindInUse, refusal+"copy the disk with %s",
			src.Name(), s.Host, h.Subject(), h.Role, api.Advise("virtlvm volume snapshot %s --to-volume VG/LV", src.Name()))
	}
	return s.Engine.Free(ctx, activation.Owner{}, src, roleOf(shared))
}

// AcquireLayers acquires the volumes of a backing chain in shared mode. One that is not managed, such as the host's
// own, is refused.
func (s Sources) AcquireLayers(ctx context.Context, w activation.Owner, chain []storage.Layer) error {
	for _, l := range chain {
		if l.Volume == "" {
			continue
		}
		if _, err := s.Engine.Acquire(ctx, w, l.Volume, model.RoleBacking); err != nil {
			return api.Errorf(api.KindOf(err), "backing image %s: %v", l.Volume, err)
		}
	}
	return nil
}

// RunningUse finds the disk by which a running guest uses a volume.
func RunningUse(v storage.Volume, guest string) (api.VolumeUse, error) {
	for _, u := range v.Uses {
		if u.Running && u.Guest == guest && u.Part == api.PartDisk {
			return u, nil
		}
	}
	if v.Incomplete != nil {
		return api.VolumeUse{}, v.Incomplete
	}
	return api.VolumeUse{}, api.Errorf(api.KindUnsupported, "%s is not the top image of a disk of the running guest %s", v.Name(), guest)
}

// StoredBacking returns the backing image that the qcow2 header of a volume names, or "".
func (s Sources) StoredBacking(ctx context.Context, v model.Volume) (string, error) {
	start, err := s.Sizer.Reader(ctx, v)(storage.Range{Length: min(v.Size, 2*mebibyte)})
	if err != nil {
		return "", err
	}
	h, err := storage.ParseHeader(start, storage.Qcow2)
	return h.Backing, err
}

// ReadFileImage fills in the image of a file, and its backing images as far as the XML or the file's header names them.
func (s Sources) ReadFileImage(ctx context.Context, v *storage.Volume, f hostfile.File, disk domain.Disk) error {
	scanner := storage.Scanner{Resolver: s.Resolver}
	v.Image.Image = scanner.Image(disk.Source)
	format := v.Image.Format
	if format == storage.Raw {
		if v.Image.Encryption.Format != storage.LUKS {
			return nil
		}
		format = storage.LUKS
	}
	start, err := s.Files.Read(ctx, f, 0, 2*mebibyte)
	if err != nil {
		return err
	}
	if v.Image.Header, err = storage.ParseHeader(start, format); err != nil {
		return err
	}
	chain := disk.Backing
	header := v.Image.Header
	v.Image.DataFile = cmp.Or(v.Image.DataFile, header.DataFile)
	if len(chain) == 0 && !disk.ChainEnd && header.Backing != "" {
		below, err := domain.ParseReference(header.Backing, header.BackingFormat, v.Image.Path)
		if err != nil {
			return err
		}
		chain = []domain.Source{*below}
	}
	for _, source := range chain {
		v.Backing = append(v.Backing, storage.Layer{Image: scanner.Image(source)})
	}
	return nil
}

// RecordFormat tags a volume that is about to leave its guest's definition with the format and encryption stated there.
// Otherwise, it would count as raw afterwards. The command can do without the tags, so a failure is a warning.
func (s Sources) RecordFormat(ctx context.Context, w activation.Owner, name string) {
	if err := s.recordFormat(ctx, w, name); err != nil && !inventory.IsGone(err) {
		api.Warn(ctx, api.WarnOther, "", "cannot record the format of %s, so specify --format when you use it again: %v", name, err)
	}
}

func (s Sources) recordFormat(ctx context.Context, w activation.Owner, name string) error {
	v, err := s.Engine.Lookup(ctx, name)
	if err != nil || v.Format() != "" {
		return err
	}
	content := s.Engine.Describe(ctx, v, "")
	if content.FormatErr != nil {
		return content.FormatErr
	}
	missing := copyplan.MissingFormatTags(v, content.Image.Tags())
	if len(missing) == 0 || content.Image.Sliced {
		return nil
	}
	return s.Engine.Retag(ctx, w, v, missing, nil)
}
