package volume

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/disk/storage"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/domain"
)

// SelectDisks returns the disks of the requested guest, and one disk for each requested volume.
func (ins *Inspector) SelectDisks(ctx context.Context, req api.ProcessHoldRequest) (disks []domain.Disk, err error) {
	switch {
	case req.Guest == "" && len(req.Volumes) == 0:
		return nil, api.NewError(api.KindBadRequest, "specify a guest or at least one volume")
	case !slices.Contains([]string{"", storage.Raw, storage.Qcow2}, req.Format):
		return nil, api.Errorf(api.KindBadRequest, "invalid format %q; use raw or qcow2", req.Format)
	case req.Guest != "":
		if disks, err = ins.guestDisks(req.Guest); err != nil {
			return nil, err
		}
	}
	s := ins.scanner(false)
	for _, name := range req.Volumes {
		disk, err := ins.volumeDisk(ctx, s, name, req.Format)
		if err != nil {
			return nil, err
		}
		disks = append(disks, disk)
	}
	if req.Shared {
		for i := range disks {
			disks[i].Role = model.RoleReadOnly
		}
	}
	return disks, nil
}

func (ins *Inspector) guestDisks(name string) ([]domain.Disk, error) {
	defined, err := ins.Definitions()
	if err != nil {
		return nil, api.NewError(api.KindUnknown, err.Error())
	}
	i := slices.IndexFunc(defined, func(d *domain.Domain) bool { return d.Name == name })
	switch {
	case i < 0:
		return nil, api.Errorf(api.KindNotFound, "guest %s is not defined on %s; see 'virsh list --all', or specify its volumes", message.Quote(name), ins.Host)
	case defined[i].Err != nil:
		return nil, api.NewError(api.KindUnsupported, defined[i].Err.Error())
	case defined[i].Saved:
		return nil, savedStateError(name, ins.Host)
	}
	return slices.Clone(defined[i].Disks), nil
}

// volumeDisk describes a volume as a disk. format applies only if the volume's own is unknown or disputed.
func (ins *Inspector) volumeDisk(ctx context.Context, s *storage.Scanner, name, format string) (domain.Disk, error) {
	v, err := ins.Catalog.ResolveName(ctx, name)
	if err != nil {
		return domain.Disk{}, err
	}
	content := ins.clusterUses(ctx, s, v, false)
	for _, u := range content.Uses {
		if u.Saved && u.Part == api.PartDisk && u.Role == string(model.RoleWritable) {
			return domain.Disk{}, savedStateError(u.Guest, u.Host)
		}
	}
	if s.Resolve(ctx, &content, ""); !content.Declared || content.FormatErr != nil {
		s.Resolve(ctx, &content, format)
	}
	if err := content.FormatErr; err != nil {
		return domain.Disk{}, api.Errorf(api.KindOf(err), "cannot find the backing chain of %s without a valid --format: %v", v.Name(), err)
	}
	disk := domain.Disk{Target: v.LV, Role: model.RoleWritable, Source: sourceOf(content.Image), StartupPolicy: "optional"}
	if v.HasTag(model.TagShared) {
		disk.Role = model.RoleReadOnly
	}
	for _, layer := range content.Backing {
		disk.Backing = append(disk.Backing, sourceOf(layer))
	}
	return disk, nil
}

func sourceOf(l storage.Layer) domain.Source {
	source := domain.Source{Path: l.Path, Format: l.Format, Sliced: l.Sliced}
	if l.DataFile != "" {
		source.Data = &domain.Source{Path: l.DataFile}
	}
	return source
}

// savedStateError refuses readers too: their lock would erase the record of the last holder, which the restore checks.
func savedStateError(guest, host string) error {
	return api.Errorf(api.KindInUse,
		"guest %s has a managed save image on %s, so its disks must not change; start the guest and shut it down, or run %s",
		message.Quote(guest), host, api.Advise("virsh managedsave-remove %s", guest))
}
