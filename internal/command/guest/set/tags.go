package set

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/access"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/domainedit"
)

// planTags returns all tags that the guest is to have, or nil if the arguments concern none.
func (k guestSet) planTags(ctx context.Context, dom *domain.Domain, args request) (*[]string, error) {
	if len(args.AddTags) == 0 && len(args.RemoveTags) == 0 {
		return nil, nil //nolint:nilnil // no change
	}
	for _, tag := range args.RemoveTags {
		if slices.Contains(args.AddTags, tag) {
			return nil, refuse.BadRequest("the tag %q cannot be both added and removed", tag)
		}
		if !slices.Contains(dom.Tags, tag) {
			api.Warn(ctx, api.WarnOther, "", "guest %s has no tag %q to remove", dom.Name, tag)
		}
	}

	tags, err := changedTags(dom.Tags, args)
	if err != nil {
		return nil, err
	}
	if len(args.RemoveTags) > 0 { // a further tag can only add policies
		k.warnIfUnprotected(ctx, dom, tags)
	}
	return &tags, nil
}

func changedTags(present []string, args request) ([]string, error) {
	isRemoved := func(tag string) bool { return slices.Contains(args.RemoveTags, tag) }
	return provision.GuestTags(slices.DeleteFunc(slices.Concat(present, args.AddTags), isRemoved))
}

// warnIfUnprotected warns if new tags end the scheduled backups of a guest.
func (k guestSet) warnIfUnprotected(ctx context.Context, dom *domain.Domain, tags []string) {
	policies, unread := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "check the effect on scheduled backups", unread)
	if policies.Protects(dom.UUID, dom.Name, dom.Tags) && !policies.Protects(dom.UUID, dom.Name, tags) {
		api.Warn(ctx, api.WarnProtection, "", "no backup policy selects guest %s any more; see %s",
			dom.Name, api.Advise("virtlvm backup policy list"))
	}
}

// describeAccess names the grants that begin or cease to apply to a guest with its tags.
func (k guestSet) describeAccess(ctx context.Context, d *command.Description, guest command.Object, plan setPlan) error {
	if plan.Edit.Tags == nil {
		return nil
	}
	now, err := domainedit.Settings(plan.before)
	if err != nil {
		return err
	}
	grants, unread := access.Read(ctx, k.Records())
	tolerate.Warn(ctx, "check the effect on grants", unread)
	describeGrants(d, guest, grants, now.Tags, *plan.Edit.Tags)
	return nil
}

func describeGrants(d *command.Description, guest command.Object, grants []api.Grant, from, to []string) {
	for _, grant := range grants {
		roleWith := func(tags []string) string {
			if slices.Contains(tags, grant.Tag) {
				return grant.Role
			}
			return ""
		}
		d.Change(guest, "role of group "+grant.Group+" by tag "+grant.Tag, roleWith(from), roleWith(to))
	}
}
