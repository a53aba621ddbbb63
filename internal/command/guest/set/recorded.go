package set

import (
	"context"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/guestcheck"
	"virtlvm/internal/engine/activation"
)

// planRecorded plans the settings that are in the guest's record, because a revert or restore replaces its definition.
func (k guestSet) planRecorded(ctx context.Context, plan *setPlan, guest lookup.Guest, args request) error {
	if args.Protect != nil {
		protected, err := guestcheck.Protected(ctx, k.Records(), plan.UUID)
		if err != nil {
			return err
		}
		if protected != *args.Protect {
			plan.Protect = args.Protect
			plan.Changes = append(plan.Changes, "delete protection: "+onOff(*args.Protect))
		}
	}
	if args.Freeze != nil {
		freezes := !guestcheck.NoFreeze(ctx, k.Records(), plan.UUID)
		if freezes != *args.Freeze {
			plan.Freeze = args.Freeze
			plan.Changes = append(plan.Changes, "freezing of file systems: "+onOff(*args.Freeze))
		}
	}
	if plan.Protect == nil && plan.Freeze == nil {
		return nil
	}

	var images []string
	for _, disk := range guest.Disks {
		images = append(images, disk.Top())
	}
	var err error
	plan.VG, err = k.SharedVGs().RecordVG(ctx, images)
	return err
}

func onOff(isOn bool) string {
	if isOn {
		return "on"
	}
	return "off"
}

// storeRecorded writes these settings at once. It creates a missing record, and removes one that ends up empty.
func (k guestSet) storeRecorded(ctx context.Context, cmd command.Command, plan setPlan) error {
	if plan.Protect == nil && plan.Freeze == nil {
		return nil
	}
	writer, err := k.Records().Await(ctx, activation.Owner{Key: cmd.Key, Guest: plan.UUID}, plan.UUID, plan.Guest, plan.VG)
	if err != nil {
		return err
	}
	warnOfLostProtection(ctx, plan)

	// Each section has only this setting, so it is replaced without being read. That also repairs a damaged one.
	if plan.Protect != nil {
		protection := record.Protections.New(writer.Record)
		protection.Delete = *plan.Protect
		if plan.Freeze == nil {
			return record.Protections.Save(ctx, writer, protection)
		}
		if err := record.Protections.Put(writer, protection); err != nil {
			return err
		}
	}
	freezing := record.Freezings.New(writer.Record)
	freezing.Off = !*plan.Freeze
	return record.Freezings.Save(ctx, writer, freezing)
}

func warnOfLostProtection(ctx context.Context, plan setPlan) {
	if plan.Protect != nil && !*plan.Protect {
		api.Warn(ctx, api.WarnProtection, "", "guest %s and its volumes can now be deleted", plan.Guest)
	}
	if plan.Freeze != nil && !*plan.Freeze {
		api.Warn(ctx, api.WarnProtection, "", "backups and snapshots of guest %s are now only crash-consistent while it runs", plan.Guest)
	}
}
