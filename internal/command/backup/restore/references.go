package restore

import (
	"context"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/managedlv"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
	"virtlvm/internal/san/lvm"
)

// planReferences checks what the definition in a backup refers to besides its own disks. That may be gone, or belong to
// another guest by now.
func (k restorer) planReferences(ctx context.Context, a api.BackupRestoreArgs, p *plan, b backupdir.Backup) error {
	source, _, err := k.repo(*p).Guest(ctx, b.Manifest)
	if err != nil {
		return refuse.TimeoutAsRefusal(err)
	}
	source, err = k.planHardware(ctx, p, source)
	if err != nil {
		return refuse.Unsupported("cannot use the definition in backup %s: %v", p.Backup, err)
	}
	return k.planNetworks(ctx, a, p, domainedit.Networks(source))
}

// planHardware decides the drives and devices. It returns the definition without what a new guest must not share with the original.
func (k restorer) planHardware(ctx context.Context, p *plan, source []byte) ([]byte, error) {
	if p.New {
		unshared, removed, err := domainedit.Unshared(source, p.decides)
		if err != nil {
			return nil, err
		}
		if len(removed) > 0 {
			api.Warn(ctx, api.WarnOther, "", "guest %s does not get what it could write together with the original: %s",
				p.Name, strings.Join(removed, ", "))
		}
		source = unshared
	}
	if err := k.planDrives(ctx, p, source); err != nil {
		return nil, err
	}
	return source, k.planPort(ctx, p, source)
}

// decides reports whether a disk is restored or excluded, so that its source in the backup's definition does not matter.
func (p plan) decides(target string) bool {
	return p.restores(target) || slices.Contains(p.Excluded, target)
}

// planNetworks applies the request's replacements to the networks of the backup.
func (k restorer) planNetworks(ctx context.Context, a api.BackupRestoreArgs, p *plan, networks []string) (err error) {
	if a.Network == domainedit.NoNetwork {
		p.Network = a.Network
		return nil
	}
	if a.Network != "" {
		p.Network, err = provision.Connection(ctx, k.Deps, a.Network)
		return err
	}
	if len(networks) == 0 {
		return nil
	}

	p.Networks, err = Connections(ctx, k.Deps, a.Networks, networks)
	if err != nil {
		return err
	}
	unmapped := slices.DeleteFunc(networks, func(name string) bool { return p.Networks[name] != "" })
	k.warnNetworks(ctx, *p, unmapped)
	return nil
}

// Connections resolves the entries of a map that concern the given networks, for domainedit.WithNetworks.
func Connections(ctx context.Context, d deps.Deps, mapped map[string]string, networks []string) (map[string]string, error) {
	connections := map[string]string{}
	for _, name := range networks {
		switch to := mapped[name]; to {
		case "":
		case domainedit.NoNetwork:
			connections[name] = to
		default:
			connection, err := provision.Connection(ctx, d, to)
			if err != nil {
				return nil, err
			}
			connections[name] = connection
		}
	}
	return connections, nil
}

func (k restorer) warnNetworks(ctx context.Context, p plan, networks []string) {
	if p.New && len(networks) > 0 {
		api.Warn(ctx, api.WarnOther, "", "guest %s is on the networks of the original, with any address that was set inside it or by "+
			"--network-config; --network none or another network avoids that", p.Name)
	}
	available, err := provision.Networks(ctx, k.Deps, nil)
	if err != nil { // libvirt reports a missing network at the start
		return
	}
	for _, name := range networks {
		if name != "" && !slices.Contains(available, name) {
			api.Warn(ctx, api.WarnOther, k.Host, "guest %s cannot start on %s, where network %s is missing or inactive; see --network",
				p.Name, k.Host, name)
		}
	}
}

// planDrives replaces each unusable drive with the one that the guest has now. Otherwise, it ejects or removes it.
func (k restorer) planDrives(ctx context.Context, p *plan, source []byte) error {
	then, err := domain.Parse(source)
	if err != nil {
		return err
	}
	elements, err := domainedit.Drives(source)
	if err != nil {
		return err
	}
	now, err := k.Local().Definition("", then.UUID)
	if err != nil {
		return err
	}

	p.Drives = map[string]string{}
	for _, d := range then.Disks {
		if !d.Drive() || p.decides(d.Target) {
			continue
		}
		why := k.unusable(ctx, then, d)
		if why == "" {
			continue
		}
		replacement, result, err := k.replaceDrive(ctx, now, d, elements[d.Target])
		if err != nil {
			return err
		}
		p.Drives[d.Target] = replacement
		api.Warn(ctx, api.WarnOther, "", "drive %s %s, because %s %s", d.Target, result, d.Source, why)
	}
	return nil
}

// replaceDrive returns the <disk> element that takes the place of an unusable one, or "" to remove that, and describes the result.
func (k restorer) replaceDrive(
	ctx context.Context, now *domain.Domain, d domain.Disk, element string,
) (replacement, result string, _ error) {
	if present := k.presentDrive(ctx, now, d); present != "" {
		return present, "is the one that the guest has now", nil
	}
	if d.Device == "cdrom" {
		ejected, err := domainedit.Ejected(element)
		return ejected, "is empty", err
	}
	return "", "is left out", nil
}

// presentDrive returns the usable <disk> element that takes the place of an earlier one in a definition, or "".
func (k restorer) presentDrive(ctx context.Context, now *domain.Domain, then domain.Disk) string {
	isSuccessor := func(d domain.Disk) bool {
		isSameDrive := d.Target == then.Target && d.Device == then.Device && d.Role == then.Role
		return isSameDrive && k.unusable(ctx, now, d) == ""
	}
	if now == nil || !slices.ContainsFunc(now.Disks, isSuccessor) {
		return ""
	}
	doc, err := k.Local().Document(now.Name)
	tolerate.Warn(ctx, "keep the present drive of the guest", err)
	drives, err := domainedit.PortableDrives(doc)
	tolerate.Warn(ctx, "keep the present drive of the guest", err)
	return drives[then.Target]
}

// unusable returns why a guest must not get the source of a drive back, or "".
func (k restorer) unusable(ctx context.Context, dom *domain.Domain, d domain.Disk) string {
	v, managed, err := k.GuestDisks().VolumeOf(ctx, dom, d)
	isRequiredFile := !managed && d.Source.Path != "" && !d.Source.Optional
	if err == nil && isRequiredFile {
		_, err = k.Files.Stat(ctx, d.Source.Path)
	}
	if inventory.IsGone(err) {
		return "no longer exists"
	}
	if _, onMissingLUN := lvm.OffsetOn(v, ""); onMissingLUN || inventory.IsMissingVG(err) {
		return "is on storage that this host lacks"
	}
	if !managed {
		return ""
	}
	if managedlv.CheckCurrent(v) != nil {
		return "is outdated or incomplete"
	}

	for _, u := range k.Engine.Describe(ctx, v, "").Uses {
		otherWrites := u.Role == string(model.RoleWritable)
		wouldChangeItsChain := u.Part != api.PartDisk && d.Role != model.RoleReadOnly
		if u.UUID != dom.UUID && (otherWrites || wouldChangeItsChain) {
			return "now belongs to guest " + u.Guest
		}
	}
	return ""
}

// withReferences applies the results of planReferences.
func (p plan) withReferences(doc []byte) ([]byte, error) {
	if p.Test {
		return domainedit.Isolated(doc, p.restores)
	}
	doc, err := domainedit.WithDrives(doc, p.Drives, true)
	if err != nil {
		return nil, err
	}
	if p.New {
		doc, _, err = domainedit.Unshared(doc, p.restores)
		if err != nil {
			return nil, err
		}
	}

	if p.Network != "" {
		return domainedit.WithNetwork(doc, p.Network)
	}
	if len(p.Networks) > 0 {
		return domainedit.WithNetworks(doc, p.Networks)
	}
	return doc, nil
}
