package set

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/provision"
	"virtlvm/internal/libvirt/domain"
)

// planTags returns all tags that the guest is to have, or nil if the arguments concern none.
func (k guestSet) planTags(ctx context.Context, dom *domain.Domain, a api.GuestSetArgs) (*[]string, error) {
	if len(a.AddTags)+len(a.RemoveTags) == 0 {
		return nil, nil //nolint:nilnil // no change
	}
	for _, tag := range a.RemoveTags {
		if slices.Contains(a.AddTags, tag) {
			return nil, deps.BadRequest("the tag %q cannot be both added and removed", tag)
		}
		if !slices.Contains(dom.Tags, tag) {
			api.Warn(ctx, api.WarnOther, "", "guest %s has no tag %q to remove", dom.Name, tag)
		}
	}
	removed := func(tag string) bool { return slices.Contains(a.RemoveTags, tag) }
	tags, err := provision.GuestTags(slices.DeleteFunc(slices.Concat(dom.Tags, a.AddTags), removed))
	d, unread := k.Policies().ReadIfListed(ctx)
	tolerate.Warn(ctx, "check the effect on scheduled backups", unread)
	if err == nil && d.Protects(dom.UUID, dom.Name, dom.Tags) && !d.Protects(dom.UUID, dom.Name, tags) {
		api.Warn(ctx, api.WarnProtection, "", "no backup policy selects guest %s any more; see 'virtlvm backup policy list'", dom.Name)
	}
	return &tags, err
}
