package restore

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
)

// planReferences checks what the definition in a backup refers to besides its own disks. That may be gone, or belong to
// another guest by now.
func (k restorer) planReferences(ctx context.Context, a api.BackupRestoreArgs, p *plan, b backupdir.Backup) error {
	source, _, err := k.repo(*p).Guest(ctx, b.Manifest)
	if err != nil {
		return deps.Refusal(err)
	}
	if p.New {
		var removed []string
		source, removed, err = derive.Unshared(source, func(target string) bool { return p.restores(target) || slices.Contains(p.Excluded, target) })
		if len(removed) > 0 {
			api.Warn(ctx, api.WarnOther, "", "guest %s does not get what it could write together with the original: %s", p.Name, strings.Join(removed, ", "))
		}
	}
	if err == nil {
		err = k.planDrives(ctx, p, source)
		if err == nil {
			err = k.planPort(ctx, p, source)
		}
	}
	if err != nil {
		return deps.Unsupported("cannot use the definition in backup %s: %v", p.Backup, err)
	}
	switch networks := derive.Networks(source); {
	case a.Network == derive.NoNetwork:
		p.Network = a.Network
	case a.Network != "":
		p.Network, err = provision.Connection(ctx, k.Deps, a.Network)
	case len(networks) > 0:
		if p.Networks, err = Connections(ctx, k.Deps, a.Networks, networks); err == nil {
			k.warnNetworks(ctx, *p, slices.DeleteFunc(networks, func(name string) bool { return p.Networks[name] != "" }))
		}
	}
	return err
}

// Connections resolves the entries of a map that concern the given networks, for derive.WithNetworks.
func Connections(ctx context.Context, d deps.Deps, mapped map[string]string, networks []string) (all map[string]string, err error) {
	all = map[string]string{}
	for _, name := range networks {
		if to := mapped[name]; to == derive.NoNetwork {
			all[name] = to
		} else if to != "" && err == nil {
			all[name], err = provision.Connection(ctx, d, to)
		}
	}
	return all, err
}

func (k restorer) warnNetworks(ctx context.Context, p plan, networks []string) {
	if p.New && len(networks) > 0 {
		api.Warn(ctx, api.WarnOther, "", "guest %s is on the networks of the original, with any static address that it has; --network none or another network avoids that", p.Name)
	}
	available, err := provision.Networks(ctx, k.Deps, nil)
	for _, name := range networks {
		if err == nil && name != "" && !slices.Contains(available, name) {
			api.Warn(ctx, api.WarnOther, k.Host, "guest %s cannot start on %s, where network %s is missing or inactive; see --network", p.Name, k.Host, name)
		}
	}
}

// planDrives replaces each unusable drive with the one that the guest has now. Otherwise, it ejects or removes it.
func (k restorer) planDrives(ctx context.Context, p *plan, source []byte) error {
	then, err := domain.Parse(source)
	drives, invalid := derive.Drives(source)
	if err := cmp.Or(err, invalid); err != nil {
		return err
	}
	now, unread := k.Local().Definition("", then.UUID)
	if unread != nil {
		return unread
	}
	p.Drives = map[string]string{}
	for _, d := range then.Disks {
		if !d.Drive() || p.restores(d.Target) || slices.Contains(p.Excluded, d.Target) {
			continue
		}
		why, result := k.unusable(ctx, then, d), "is the one that the guest has now"
		if why == "" {
			continue
		}
		switch p.Drives[d.Target] = k.presentDrive(ctx, now, d); {
		case p.Drives[d.Target] != "":
		case d.Device == "cdrom":
			result = "is empty"
			if p.Drives[d.Target], err = derive.Ejected(drives[d.Target]); err != nil {
				return err
			}
		default:
			result = "is left out"
		}
		api.Warn(ctx, api.WarnOther, "", "drive %s %s, because %s %s", d.Target, result, d.Source, why)
	}
	return nil
}

// presentDrive returns the usable <disk> element that takes the place of an earlier one in a definition, or "".
func (k restorer) presentDrive(ctx context.Context, now *domain.Domain, then domain.Disk) string {
	if now == nil || !slices.ContainsFunc(now.Disks, func(d domain.Disk) bool {
		return d.Target == then.Target && d.Device == then.Device && d.Role == then.Role && k.unusable(ctx, now, d) == ""
	}) {
		return ""
	}
	doc, err := k.Local().Document(now.Name)
	tolerate.Warn(ctx, "keep the present drive of the guest", err)
	drives, err := derive.PortableDrives(doc)
	tolerate.Warn(ctx, "keep the present drive of the guest", err)
	return drives[then.Target]
}

// unusable returns why a guest must not get the source of a drive back, or "".
func (k restorer) unusable(ctx context.Context, dom *domain.Domain, d domain.Disk) string {
	v, managed, err := k.VolumeOf(ctx, dom, d)
	if err == nil && !managed && d.Source.Path != "" && !d.Source.Optional {
		_, err = k.Files.Stat(ctx, d.Source.Path)
	}
	switch {
	case deps.IsNotFound(err):
		return "no longer exists"
	case !managed:
		return ""
	case deps.CheckCurrent(v) != nil:
		return "is outdated or incomplete"
	}
	for _, u := range k.Engine.Describe(ctx, v, "").Uses {
		if u.UUID != dom.UUID && (u.Role == string(model.RoleWritable) || u.Part != api.PartDisk && d.Role != model.RoleReadOnly) {
			return "now belongs to guest " + u.Guest
		}
	}
	return ""
}

// withReferences applies the results of planReferences.
func (p plan) withReferences(doc []byte) ([]byte, error) {
	if p.Test {
		return derive.Isolated(doc, p.restores)
	}
	doc, err := derive.WithDrives(doc, p.Drives, true)
	if err == nil && p.New {
		doc, _, err = derive.Unshared(doc, p.restores)
	}
	if err == nil && p.Network != "" {
		return derive.WithNetwork(doc, p.Network)
	}
	if err == nil && len(p.Networks) > 0 {
		return derive.WithNetworks(doc, p.Networks)
	}
	return doc, err
}
