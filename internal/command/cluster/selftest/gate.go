package selftest

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/view"
	"virtlvm/internal/command/shared/guestdisk"
	"virtlvm/internal/engine/activation"
)

const barReason = "the self-test keeps this guest paused"

// barResume proves that libvirt asks the gate before a resume, and obeys both a refusal and a consent.
func (t *trial) barResume(ctx context.Context) (string, error) {
	driver, err := guestdisk.LockDriver(t.Resolver)
	if err != nil {
		return "", err
	}
	if !driver.Gate {
		return "", skipped(fmt.Sprintf("the gate is not enabled on %s; run %s", t.Host, api.Advise("virtlvm setup --gate on")))
	}
	if len(driver.Overrides) > 0 {
		return "", api.Errorf(api.KindInternal, "%s in qemu-lockd.conf hides images from the gate; run %s",
			driver.Overrides[0], api.Advise("virtlvm setup --gate on"))
	}
	// Reconciliation lifts the bar of a guest for which no command holds a volume.
	work := activation.Owner{Key: t.c.Key, Guest: t.created.UUID}
	if _, err := t.Engine.Acquire(view.New(ctx), work, t.created.Disks[0].Volume, model.RoleMirror); err != nil {
		return "", err
	}
	if _, err := t.virsh(ctx, t.Host, "suspend"); err != nil {
		return "", err
	}
	if err := t.Engine.BarResume(t.created.UUID, barReason); err != nil {
		return "", err
	}
	if err := errors.Join(t.expectRefusal(ctx), t.Engine.AllowResume(t.created.UUID)); err != nil {
		return "", err
	}
	if err := t.Engine.ReleaseHolds(ctx, t.c.Key); err != nil {
		return "", err
	}
	if _, err := t.virsh(ctx, t.Host, "resume"); err != nil {
		return "", fmt.Errorf("an ordinary resume has failed: %w", err)
	}
	return "by the gate of " + t.Host, t.awaitWrites(ctx)
}

func (t *trial) expectRefusal(ctx context.Context) error {
	_, err := t.virsh(ctx, t.Host, "resume")
	if err == nil {
		return api.Errorf(api.KindInternal, "libvirt on %s has resumed the guest although the gate was closed; run %s",
			t.Host, api.Advise("virtlvm check"))
	}
	if !strings.Contains(err.Error(), barReason) {
		return fmt.Errorf("the resume has failed for another reason: %w", err)
	}
	return nil
}
