package set

import (
	"context"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/statesync"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/command/shared/stopfirst"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/message"
	"virtlvm/internal/libvirt/bootkeys"
	"virtlvm/internal/libvirt/domain"
)

// bootKeysPlan is the plan for a guest that lacks some of the current Secure Boot certificates.
type bootKeysPlan struct {
	Added []string `json:"added"` // common names
	// Measured is set if a TPM may have sealed keys to the present certificates.
	Measured bool `json:"measured,omitempty"`
}

const sealedKeys = "the keys that its TPM has sealed to Secure Boot, so BitLocker asks for its recovery key unless it was suspended"

// planBootKeys tries the update on a copy of the newest variables.
func (k guestSet) planBootKeys(ctx context.Context, plan *setPlan, guest lookup.Guest) error {
	now, err := k.editable(ctx, guest, setPlan{Guest: plan.Guest, UUID: plan.UUID})
	if err != nil {
		return err
	}
	outline, err := domain.ReadOutline(now.XML)
	if err != nil {
		return err
	}
	if !outline.UEFI {
		return refuse.BadRequest("it does not use UEFI, so it has no Secure Boot; omit --update-boot-keys")
	}
	if stopfirst.Applies(ctx, guest) {
		plan.mustStop = guest.Name
	} else if guest.Running() {
		return refuse.InUse("its Secure Boot keys cannot change while it runs on %s; run %s first",
			guest.Host, api.Advise("virtlvm guest stop %s", guest.Name))
	}

	if !guest.Running() { // otherwise it runs here, where its variables are the newest
		if err := k.fetchState(ctx, *plan); err != nil {
			return err
		}
	}
	dom, store, err := k.Variables(plan.Guest)
	if err != nil {
		return err
	}
	if !bootkeys.HasMicrosoftKeys(store.Content) {
		return refuse.Unsupported("it has none of Microsoft's certificates, so Secure Boot is off or uses other keys; omit --update-boot-keys")
	}

	_, added, err := k.BootKeys().Update(ctx, store.Content)
	if err != nil || len(added) == 0 {
		return err
	}
	plan.BootKeys = &bootKeysPlan{Added: added, Measured: len(dom.TPMs) > 0 && !store.IsNew}
	plan.Changes = append(plan.Changes, "new Secure Boot certificates: "+strings.Join(added, ", "))
	return nil
}

// fetchState gives this host the newest state of the guest.
func (k guestSet) fetchState(ctx context.Context, plan setPlan) error {
	if err := k.Registry.Refresh(ctx, plan.UUID); err != nil {
		return err
	}
	return k.Registry.States().Fetch(ctx, plan.Guest)
}

// updateBootKeys derives the variables again, because the plan must not store them. It adds the way back to plan.Changes.
func (k guestSet) updateBootKeys(ctx context.Context, cmd command.Command, plan *setPlan) error {
	if err := k.excludeOtherHosts(ctx, cmd, *plan); err != nil {
		return err
	}
	if err := k.fetchState(ctx, *plan); err != nil {
		return err
	}
	_, store, err := k.Variables(plan.Guest)
	if err != nil {
		return err
	}
	change := statesync.VariablesChange{UUID: plan.UUID, Name: plan.Guest, Key: cmd.Key}
	if !store.IsNew {
		change.From = store.Content
	}
	change.To, _, err = k.BootKeys().Update(ctx, store.Content)
	if err != nil {
		return err
	}

	kept, err := k.Registry.States().ReplaceVariables(ctx, change)
	if err != nil {
		return err
	}
	if kept != "" {
		wayBack := k.wayBack(*plan, kept, store.Path)
		plan.Changes = append(plan.Changes, wayBack.Message)
		plan.remedies = wayBack.Remedies
	}
	if plan.BootKeys.Measured {
		api.Warn(ctx, api.WarnState, "", "guest %s has lost %s", plan.Guest, sealedKeys)
	}
	return nil
}

// wayBack says how to use the copy of the variables. The file of an unregistered guest counts only on the host of its last run.
func (k guestSet) wayBack(plan setPlan, kept, path string) api.Text {
	advice := api.Textf("to return to its previous UEFI variables, run %s while it is shut off",
		api.AdviseOn(k.Host, "cp %s %s", kept, path))
	if k.Registry.Registered(plan.UUID) {
		return advice
	}
	return api.Textf("%s; if it has run on another host by then, first run %s, and stop it again",
		advice, api.Advise("virtlvm guest start %s --on %s", plan.Guest, k.Host))
}

// excludeOtherHosts holds a disk of an unregistered guest, so that it starts nowhere. The lock of the record does that for a
// registered one.
func (k guestSet) excludeOtherHosts(ctx context.Context, cmd command.Command, plan setPlan) error {
	if k.Registry.Registered(plan.UUID) {
		return nil
	}
	dom, _, err := k.Local().Find(plan.Guest)
	if err != nil {
		return err
	}
	for _, disk := range dom.Disks {
		if disk.Role != model.RoleWritable {
			continue
		}
		volume, isManaged, err := k.GuestDisks().VolumeOf(ctx, dom, disk)
		if err != nil {
			return err
		}
		if isManaged {
			_, err := k.Engine.Acquire(ctx, activation.Owner{Key: cmd.Key}, volume.Name(), model.RoleBacking)
			return err
		}
	}
	return nil
}

// OutdatedBootKeys describes the guests that lack current Secure Boot certificates, by name. It runs no program.
func OutdatedBootKeys(ctx context.Context, d deps.Deps) map[string][]string {
	byGuest := map[string][]string{}
	defined, _ := d.Definitions() //nolint:errcheck // other checks report what is unreadable
	for _, dom := range defined {
		content, err := currentVariables(ctx, d, dom)
		switch name := message.Quote(dom.Name); {
		case api.KindOf(err) == api.KindUnsupported: // it has no variables
		case err != nil:
			byGuest[dom.Name] = []string{fmt.Sprintf("guest %s was not checked: %v", name, err)}
		case bootkeys.Outdated(content):
			byGuest[dom.Name] = []string{fmt.Sprintf("guest %s lacks Secure Boot certificates of 2023", name)}
		}
	}
	return byGuest
}

func currentVariables(ctx context.Context, d deps.Deps, dom *domain.Domain) ([]byte, error) {
	content, err := d.Registry.States().NewerVariables(ctx, dom.UUID)
	if err != nil || content != nil {
		return content, err
	}
	_, store, err := provision.Base{Deps: d}.Variables(dom.Name)
	return store.Content, err
}
