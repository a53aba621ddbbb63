package migration

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/engine/health"
	"virtlvm/internal/engine/hold"
	"virtlvm/internal/engine/inventory"
	"virtlvm/internal/engine/layers"
	"virtlvm/internal/engine/lifecycle"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/running"
)

// Preflight determines what prevents the live migration of a guest.
type Preflight struct {
	*env.Env
	Holds     *hold.Table
	Health    *health.Board
	Catalog   *inventory.Catalog
	Tracker   *lifecycle.Tracker
	Layers    *layers.Guard
	Alone     func(context.Context) string
	Disks     *domain.Walker
	Snapshots func(guest string) (int, error)
}

// Blockers returns the locally known reasons why a guest cannot migrate live. It runs LVM only if a VG's devices have
// changed, as any change of type or new snapshot of a held volume does.
func (pf *Preflight) Blockers(ctx context.Context, g running.Guest, now inventory.Observation) []string {
	switch g.Alive {
	case running.Gone:
		return []string{"the guest is not running on this host"}
	case running.Unknown:
		return []string{"cannot determine whether the guest is running on this host"}
	case running.Alive:
	}
	var why []string
	if busy := pf.occupied(g); busy != "" {
		why = append(why, busy)
	}
	if note := pf.Health.Problem("guest " + g.Name); note != "" {
		why = append(why, note)
	}
	if err := pf.Layers.CheckRecorded(g.UUID); err != nil {
		why = append(why, err.Error())
	}
	holds, exclusive := pf.Holds.HoldsBy(g.UUID), false
	for _, h := range holds {
		exclusive = exclusive || h.Mode == model.ModeEX
		if no := pf.unmanaged(h); no != "" {
			why = append(why, no)
		}
		if a := now.OfHold(h); !a.Is(h.Wanted()) {
			why = append(why, fmt.Sprintf("%s should be %s but is %s", h.Name, h.Wanted(), a))
		}
	}
	fixed, err := pf.cannotBeShared(ctx, holds)
	if err != nil {
		fixed = []string{fmt.Sprintf("cannot determine whether LVM can share its volumes: %v", err)}
	}
	why = append(why, fixed...)
	why = append(why, pf.libvirtBlockers(g)...)
	if exclusive {
		if reason := pf.Alone(ctx); reason != "" {
			why = append(why, reason)
		}
	}
	return why
}

// occupied describes the operation, if any, that a migration would have to wait for.
func (pf *Preflight) occupied(g running.Guest) string {
	for _, h := range pf.Holds.HoldsBy(g.UUID) {
		switch h.Phase {
		case model.PhaseLent:
			if g.Job.Async != running.JobOut {
				return "the guest may be a stale source domain from its migration to " + h.Grant.Peer + "; see 'virtlvm status'"
			}
			return "the guest is being migrated to " + h.Grant.Peer
		case model.PhaseIncoming:
			return "the guest is being migrated to this host from " + h.Grant.Peer
		case model.PhaseHeld, model.PhaseEnding:
		}
	}
	switch pinned := pf.Holds.Pinned(g.UUID); {
	case pinned != nil:
		return pinned.Error()
	case g.Job.Async != "" && g.Job.Async != "none":
		return "a libvirt job is in progress (" + g.Job.Async + ")"
	case g.BlockJobs:
		return "a block job is running on one of its disks; wait for the job to finish"
	}
	return ""
}

// cannotBeShared describes the held volumes that LVM cannot activate in shared mode.
func (pf *Preflight) cannotBeShared(ctx context.Context, holds []model.Hold) ([]string, error) {
	var why []string
	for _, h := range holds {
		if h.Mode != model.ModeEX {
			continue
		}
		vg, lv, _ := strings.Cut(h.Name, "/")
		inv, err := pf.Catalog.List(ctx, vg)
		switch {
		case err != nil:
			return nil, err
		case inv == nil || inv.ByName[lv].ID != h.Volume:
			why = append(why, "volume "+h.Name+" is no longer listed by LVM")
		case inv.ByName[lv].HasTag(model.TagRestoring):
			why = append(why, h.Name+" "+inv.ByName[lv].PendingCopy()+" (try again when that has finished)")
		default:
			if is := inv.Unshareable(inv.ByName[lv]); is != "" {
				why = append(why, h.Name+" is "+is+", which LVM cannot share between two hosts")
			}
		}
	}
	return why, nil
}

// Shareable fails if LVM cannot share one of a guest's volumes.
func (pf *Preflight) Shareable(ctx context.Context, uuid string) error {
	why, err := pf.cannotBeShared(ctx, pf.Holds.HoldsBy(uuid))
	if err != nil || len(why) == 0 {
		return err
	}
	return api.NewError(api.KindUnsupported, why[0]+"; shut down the guest to move it")
}

// libvirtBlockers lists the reasons for which libvirt or QEMU would refuse a live migration.
func (pf *Preflight) libvirtBlockers(g running.Guest) []string {
	doc, err := pf.Tracker.ReadStatus(g)
	if err != nil {
		return []string{err.Error()}
	}
	why := slices.Concat(doc.Domain.MigrationBlockers, pf.unsafeDisks(g, doc.Domain))
	if tpm := pf.Disks.Resolver.TPMBlocker(doc.Domain); tpm != "" {
		why = append(why, tpm)
	}
	switch n, err := pf.Snapshots(g.Name); {
	case err != nil:
		why = append(why, err.Error())
	case n > 0:
		why = append(why, fmt.Sprintf("libvirt does not migrate a guest with snapshots (%d found); remove them, or only their metadata, with 'virsh snapshot-delete'", n))
	}
	return why
}

// unsafeDisks describes the disks for which libvirt requires --unsafe because of their file system or cache mode
// (qemuMigrationSrcIsSafe).
func (pf *Preflight) unsafeDisks(g running.Guest, d *domain.Domain) []string {
	var why []string
	for _, disk := range d.Disks {
		if s, err := pf.Disks.Resolver.Locate(disk.Source); err == nil && disk.Source.Pool != "" && s.Path != "" {
			disk.Source, disk.File = s, !strings.HasPrefix(s.Path, "/dev/")
		}
		switch {
		case disk.Role == model.RoleReadOnly || !disk.Drive() || disk.Source.Empty():
		case disk.File && strings.HasPrefix(disk.Source.Path, "/dev/"):
			if _, _, err := pf.Disks.Resolver.Resolve(disk.Source); err != nil {
				why = append(why, fmt.Sprintf("disk %s: %v", disk.Target, err))
				continue
			}
			why = append(why, fmt.Sprintf("disk %s is declared as a file, which libvirt treats as local and migrates only with --unsafe; declare it as <disk type='block'>", disk.Target))
		case disk.File && !pf.Disks.Resolver.Shared(disk.Source.Path):
			why = append(why, fmt.Sprintf("disk %s is a local file (%s); for live migration, move it to shared storage", disk.Target, disk.Source.Path))
		case disk.Role == model.RoleShareable || disk.Cache == "none" || disk.Cache == "directsync" || g.DropsCache:
		default:
			why = append(why, fmt.Sprintf("disk %s has cache mode %s, which libvirt migrates only with --unsafe; use none or directsync", disk.Target, cmp.Or(disk.Cache, "default")))
		}
	}
	return why
}

// unmanaged describes a hold whose VG has left the scope. This host would never release it after a migration.
func (pf *Preflight) unmanaged(h model.Hold) string {
	if h.Phase == model.PhaseEnding || pf.Settings().Scope(h.VG()) {
		return ""
	}
	vg := h.VG()
	return fmt.Sprintf("volume group %s is no longer managed on %s; see [scope] in virtlvm.toml on that host", vg, pf.Host)
}
