package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-timeouts/resource/timeouts"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
)

// grant is virtlvm_grant.
type grant struct {
	ID           types.String `tfsdk:"id"`
	Group        types.String `tfsdk:"group"`
	Tag          types.String `tfsdk:"tag"`
	Role         types.String `tfsdk:"role"`
	MaxSnapshots types.Int64  `tfsdk:"max_snapshots"`

	Timeouts timeouts.Value `tfsdk:"timeouts"`
}

type grants struct{}

func (grants) schema() schema.Schema {
	const replaces = " A change replaces the grant."
	const description = "A role of a Unix group on the guests that have a tag. Only root can change one."
	return schema.Schema{Description: description, Attributes: map[string]schema.Attribute{
		"id": schema.StringAttribute{Computed: true, Description: "GROUP:TAG."},
		"group": schema.StringAttribute{
			Required: true, Validators: matching(`^[^:]+$`, "the name of a Unix group"), Description: "The name of a Unix group." + replaces,
		},
		"tag": schema.StringAttribute{Required: true, Validators: checked(checkTag), Description: "The tag of its guests." + replaces},
		"role": schema.StringAttribute{
			Required: true, Validators: oneOf(api.RoleConsole, api.RoleOperator), Description: "console or operator.",
		},
		"max_snapshots": schema.Int64Attribute{
			Optional: true, Computed: true, Validators: between(0, 1<<20),
			Description: fmt.Sprintf("The snapshots that operators may keep of each guest. Defaults to `%d`.", api.DefaultMaxSnapshots),
		},
	}}
}

// id is unambiguous, because the name of a group has no colon.
func (m grant) id() string { return m.Group.ValueString() + ":" + m.Tag.ValueString() }

func (m grant) object() string { return "grant " + m.id() }

func (m grant) args() api.AccessGrantArgs {
	return api.AccessGrantArgs{
		Group: m.Group.ValueString(), Tag: m.Tag.ValueString(), Role: m.Role.ValueString(), MaxSnapshots: new(intOf(m.MaxSnapshots)),
	}
}

func (m grant) api() api.Grant {
	return api.Grant{Group: m.Group.ValueString(), Tag: m.Tag.ValueString(), Role: m.Role.ValueString(), MaxSnapshots: intOf(m.MaxSnapshots)}
}

func (grants) replacements(_ context.Context, _ *cluster, ch change[grant]) (names []string, _ error) {
	if !ch.next.Group.Equal(ch.prior.Group) {
		names = append(names, "group")
	}
	if !ch.next.Tag.Equal(ch.prior.Tag) {
		names = append(names, "tag")
	}
	return names, nil
}

func (k grants) planCreate(ctx context.Context, c *cluster, ch change[grant]) error {
	if err := k.planUpdate(ctx, c, ch); err != nil {
		return err
	}
	m := ch.next
	replacesItself := ch.prior != nil && ch.prior.id() == m.id()
	if !known(m.ID) || replacesItself {
		return nil
	}
	if _, err := k.find(ctx, c, m.ID); err != nil {
		return unlessGone(err)
	}
	return c.planTaken(ctx, m.object(), ch.prior != nil)
}

func (grants) planUpdate(ctx context.Context, c *cluster, ch change[grant]) error {
	m := ch.next
	m.ID = types.StringUnknown()
	if known(m.Group) && known(m.Tag) {
		m.ID = types.StringValue(m.id())
	}
	if ch.config.MaxSnapshots.IsNull() {
		m.MaxSnapshots = defaultMaxSnapshots(m.Role)
	}
	isUnchanged := ch.prior != nil && ch.prior.api() == m.api()
	if !ch.complete || isUnchanged {
		return nil
	}
	return c.probe(ctx, api.KindAccessGrant, m.args())
}

func defaultMaxSnapshots(role types.String) types.Int64 {
	switch {
	case role.IsUnknown():
		return types.Int64Unknown()
	case role.ValueString() == api.RoleOperator:
		return types.Int64Value(api.DefaultMaxSnapshots)
	}
	return types.Int64Value(0)
}

func (grants) planDelete(context.Context, *cluster, grant) error { return nil }

func (grants) remember(*history, grant, grant) {}

// create takes over only a grant with the same settings whose creation this workspace has begun. The daemon would replace any.
func (k grants) create(ctx context.Context, c *cluster, m *grant) error {
	if err := c.claimCreation(m.object()); err != nil {
		return err
	}
	present, err := k.find(ctx, c, m.ID)
	if unlessGone(err) != nil {
		return err
	}
	_, interrupted := c.notes.read(ctx, m.object())
	isOwn := interrupted && present == m.api()
	if !errors.Is(err, errGone) && !isOwn {
		return errTaken(m.object())
	}
	c.notes.write(ctx, m.object(), note{Version: noteVersion})
	err = k.update(ctx, c, m, *m)
	if api.KindOf(err) != api.KindUnknown {
		c.notes.reported.Store(m.object(), true)
	}
	return err
}

func (grants) update(ctx context.Context, c *cluster, reached *grant, next grant) error {
	if err := c.run(ctx, api.KindAccessGrant, next.Group.ValueString(), next.args()); err != nil {
		return err
	}
	*reached = next
	return nil
}

func (grants) find(ctx context.Context, c *cluster, id types.String) (api.Grant, error) {
	group, tag, isValid := strings.Cut(id.ValueString(), ":")
	if !isValid {
		return api.Grant{}, fmt.Errorf("invalid ID %s; specify GROUP:TAG", id)
	}
	all, err := list(ctx, c, &c.survey.grants, host.Grants)
	if i := slices.IndexFunc(all, func(g api.Grant) bool { return g.Group == group && g.Tag == tag }); i >= 0 {
		return all[i], nil
	}
	return api.Grant{}, cmp.Or(err, errGone)
}

func (k grants) read(ctx context.Context, c *cluster, m *grant) error {
	g, err := k.find(ctx, c, m.ID)
	if err != nil {
		return err
	}
	m.Group = types.StringValue(g.Group)
	m.Tag = types.StringValue(g.Tag)
	m.Role = types.StringValue(g.Role)
	m.MaxSnapshots = types.Int64Value(int64(g.MaxSnapshots))
	c.notes.forget(m.object())
	return nil
}

func (k grants) delete(ctx context.Context, c *cluster, m grant) error {
	g, err := k.find(ctx, c, m.ID)
	if err != nil {
		return err
	}
	return c.run(ctx, api.KindAccessRevoke, g.Group, api.AccessRevokeArgs{Group: g.Group, Tag: g.Tag})
}
