package migrate

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/prereq"
)

// Prerequisites gives the prerequisite checks access to this host.
func Prerequisites(d deps.Deps) prereq.Host {
	return prereq.Host{HostName: d.Host, Resolver: d.Resolver, Libvirt: d.Virt, Engine: d.Engine, Definitions: d.Definitions}
}

// checkPrerequisites answers prereq.Call.
func (k Migration) checkPrerequisites(ctx context.Context, _ string, query prereq.Query) (prereq.Answer, error) {
	return Prerequisites(k.Deps).Check(ctx, query), nil
}

// preflight refuses a migration that would lose something or leave the guest unable to start. It records in the
// plan which state travels, and describes that for --plan. guest is the running guest, or the stopped one's definition.
func (k Migration) preflight(ctx context.Context, plan *MigrationPlan, guest *domain.Domain) ([]api.PlannedVolume, error) {
	if err := k.checkNames(ctx, *plan); err != nil {
		return nil, plan.refusal(err)
	}
	collector := &prereq.Collector{Host: Prerequisites(k.Deps), Live: !plan.Offline, VGs: slices.Clone(plan.VGs), Copied: plan.Copied}
	if err := k.collectNeeds(ctx, collector, plan, guest); err != nil {
		return nil, plan.refusal(err)
	}
	stateRows, err := k.negotiate(ctx, collector, plan, guest)
	if err != nil {
		return nil, plan.refusal(err)
	}

	if err := k.checkNewerNeeds(ctx, plan, collector.Newer); err != nil {
		return nil, plan.refusal(err)
	}

	if plan.Offline {
		return stateRows, nil
	}
	if err := k.checkHardware(ctx, plan); err != nil {
		return nil, plan.refusal(err)
	}
	return stateRows, nil
}

// checkNames predicts libvirt's refusal of a guest whose UUID has another name on the destination, or whose name has another UUID.
func (k Migration) checkNames(ctx context.Context, plan MigrationPlan) error {
	query := lookup.Query{Name: plan.Guest, UUID: plan.UUID}
	if k.nameConflict(ctx, plan, query) == nil {
		return nil
	}
	query.Refresh = true // the destination may be about to follow the guest's record
	return k.nameConflict(ctx, plan, query)
}

func (k Migration) nameConflict(ctx context.Context, plan MigrationPlan, query lookup.Query) error {
	copies, err := k.Lookup().Ask(ctx, plan.To, query)
	tolerate.Log(ctx, "compare the names on the destination", err) // libvirt still does
	for _, there := range copies {
		isSameGuest := there.UUID == plan.UUID
		if isSameGuest && there.Name != plan.Guest {
			return refuse.InUse("it is named %s there; run %s first",
				there.Name, api.AdviseOn(plan.To, "virsh domrename %s %s", there.Name, plan.Guest))
		}
		if !isSameGuest && there.UUID != "" {
			return refuse.InUse("another guest has that name there; rename it first with %s",
				api.AdviseOn(plan.To, "virsh domrename %s NAME", there.Name))
		}
	}
	return nil
}

func (k Migration) checkNewerNeeds(ctx context.Context, plan *MigrationPlan, needs []prereq.Need) error {
	if len(needs) == 0 {
		return nil
	}
	answer, err := prereq.CallNewer.Do(ctx, k.Peers, plan.To, prereq.Query{UUID: plan.UUID, Needs: needs})
	if len(answer.Problems) > 0 {
		return fmt.Errorf("on %s, %s", plan.To, strings.Join(answer.Problems, "; also, "))
	}
	return err
}

// refusal turns the error of a preflight check into that of the command. An error without a kind counts as unsupported.
func (p MigrationPlan) refusal(err error) error {
	cause := api.KindOf(err)
	if cause == api.KindInternal {
		cause = api.KindUnsupported
	}
	refusal := api.Errorf(cause, "cannot migrate %s to %s: %v", p.Guest, p.To, err)
	refusal.Message = api.OneLine(refusal.Message)
	return refusal
}

// checkHardware fails if the destination cannot take over the CPU of the running guest, and warns if it lacks the memory.
func (k Migration) checkHardware(ctx context.Context, plan *MigrationPlan) error {
	guest, err := k.Local().Running(plan.Guest)
	if err != nil {
		return err
	}
	definition, err := guest.Definition()
	if err != nil {
		return err
	}
	if err := k.Placement().CheckLiveCPU(ctx, k.Peers, plan.To, definition); err != nil {
		return err
	}
	return k.checkMemory(ctx, plan, definition)
}

// collectNeeds gathers what the guest needs on the destination: for its running instance, if it has one, and for its
// definition, if that travels. It first checks that the guest can leave without losing metadata.
func (k Migration) collectNeeds(ctx context.Context, collector *prereq.Collector, plan *MigrationPlan, guest *domain.Domain) error {
	defined, err := k.Local().Defined(plan.Guest)
	if err != nil {
		return err
	}
	transient := defined == nil
	if plan.UndefineSource || transient {
		if err := k.checkMetadata(plan.Guest); err != nil {
			return err
		}
	}

	if plan.Offline {
		return k.collectDefinitionNeeds(ctx, collector, plan, guest)
	}

	if why := k.Resolver.TPMBlocker(guest); why != "" {
		return api.NewError(api.KindUnsupported, why)
	}
	if running, err := k.Local().Running(plan.Guest); err == nil {
		collector.Interfaces(running.XML)
	}
	if err := collector.Storage(ctx, guest); err != nil {
		return err
	}
	if !plan.Persistent || transient {
		return nil
	}
	// libvirt copies the definition without checking it.
	return k.collectDefinitionNeeds(ctx, collector, plan, defined)
}

// collectDefinitionNeeds gathers the networks and the storage of a definition, and records its checksum in the plan.
func (k Migration) collectDefinitionNeeds(
	ctx context.Context, collector *prereq.Collector, plan *MigrationPlan, defined *domain.Domain,
) error {
	if defined.Err != nil {
		return defined.Err
	}
	text, digest, err := k.readDefinition(plan.Guest)
	if err != nil {
		return err
	}
	plan.Definition = digest

	if err := collector.Connections(text); err != nil {
		return err
	}
	return collector.Storage(ctx, defined)
}

// readDefinition returns the XML of a guest's definition on this host, and its checksum.
func (k Migration) readDefinition(guest string) (text []byte, digest string, err error) {
	text, err = os.ReadFile(filepath.Join(k.Dirs.Definitions, guest+".xml"))
	if err != nil {
		return nil, "", err
	}
	return text, fmt.Sprintf("%x", sha256.Sum256(text)), nil
}

// checkMetadata fails if libvirt would discard snapshot or checkpoint metadata together with the guest.
func (k Migration) checkMetadata(guest string) error {
	for _, kind := range []string{"snapshot", "checkpoint"} {
		count, err := domain.CountSnapshots(filepath.Join(k.Dirs.Metadata, kind), guest)
		if err != nil {
			return err
		}
		if count > 0 {
			return fmt.Errorf("libvirt would discard the metadata of %d %s(s); save it with %s, remove it with %s, "+
				"and restore it after the migration with %s",
				count, kind, api.Advise("virsh %s-dumpxml", kind), api.Advise("virsh %s-delete --metadata", kind),
				api.Advise("virsh %s-create --redefine", kind))
		}
	}
	return nil
}
