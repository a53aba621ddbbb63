package migrate

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/prereq"
)

// Prerequisites gives the prerequisite checks access to this host.
func Prerequisites(d deps.Deps) prereq.Host {
	return prereq.Host{Resolver: d.Resolver, Libvirt: d.Virt, Engine: d.Engine, Definitions: d.Definitions}
}

// checkPrerequisites answers prereq.Call.
func (k Migration) checkPrerequisites(ctx context.Context, _ string, q prereq.Query) (prereq.Answer, error) {
	return Prerequisites(k.Deps).Check(ctx, q), nil
}

// preflight refuses a migration that would lose something or leave the guest unable to start. It records in the
// plan which state travels, and describes that for --plan. guest is the running guest, or the stopped one's definition.
func (k Migration) preflight(ctx context.Context, p *MigrationPlan, guest *domain.Domain) (rows []api.PlannedVolume, err error) {
	c := &prereq.Collector{Host: Prerequisites(k.Deps), Live: !p.Offline, VGs: slices.Clone(p.VGs), Copied: p.Copied}
	if err = k.collect(ctx, c, p, guest); err == nil {
		rows, err = k.negotiate(ctx, c, p, guest)
	}
	if err == nil {
		err = k.checkThin(ctx, p.To, guest)
	}
	if err == nil && !p.Offline {
		err = k.checkCPU(ctx, p)
	}
	if err == nil {
		return rows, nil
	}
	kind := api.KindOf(err)
	if kind == api.KindInternal {
		kind = api.KindUnsupported
	}
	return nil, api.NewError(kind, api.OneLine(fmt.Sprintf("cannot migrate %s to %s: %v", p.Guest, p.To, err)))
}

func (k Migration) checkCPU(ctx context.Context, p *MigrationPlan) error {
	g, err := k.Local().Running(p.Guest)
	if err != nil {
		return err
	}
	definition, err := g.Definition()
	if err != nil {
		return err
	}
	return k.Placement().CheckLiveCPU(ctx, k.Peers, p.To, definition)
}

func (k Migration) collect(ctx context.Context, c *prereq.Collector, p *MigrationPlan, guest *domain.Domain) error {
	defined, err := k.Local().Defined(p.Guest)
	if err != nil {
		return err
	}
	if p.UndefineSource || defined == nil {
		if err := k.checkMetadata(p.Guest); err != nil {
			return err
		}
	}
	if !p.Offline {
		if g, err := k.Local().Running(p.Guest); err == nil {
			c.Interfaces(g.XML)
		}
		if err := c.Storage(ctx, guest); err != nil || !p.Persistent || defined == nil {
			return err
		}
		guest = defined // libvirt copies the definition without checking it
	}
	if guest.Err != nil {
		return guest.Err
	}
	var text []byte
	if text, p.Definition, err = k.definitionText(p.Guest); err != nil {
		return err
	}
	if err := c.Connections(text); err != nil {
		return err
	}
	return c.Storage(ctx, guest)
}

func (k Migration) definitionText(guest string) (text []byte, digest string, err error) {
	text, err = os.ReadFile(filepath.Join(k.Dirs.Definitions, guest+".xml"))
	return text, fmt.Sprintf("%x", sha256.Sum256(text)), err
}

// checkMetadata fails if libvirt would discard snapshot or checkpoint metadata together with the guest.
func (k Migration) checkMetadata(guest string) error {
	for _, kind := range []string{"snapshot", "checkpoint"} {
		switch n, err := domain.CountSnapshots(filepath.Join(k.Dirs.Metadata, kind), guest); {
		case err != nil:
			return err
		case n > 0:
			return fmt.Errorf("libvirt would discard the metadata of %d %[2]s(s); save it with 'virsh %[2]s-dumpxml', remove it with 'virsh %[2]s-delete --metadata', and restore it after the migration with 'virsh %[2]s-create --redefine'", n, kind)
		}
	}
	return nil
}
