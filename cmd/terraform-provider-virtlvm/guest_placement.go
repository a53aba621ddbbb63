package main

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework-validators/objectvalidator"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"virtlvm/internal/api"
)

// placementRules is the attribute placement. If it is present, it has all rules of the guest, and ha has none.
type placementRules struct {
	Hosts    types.Set    `tfsdk:"hosts"`
	Apart    types.String `tfsdk:"apart"`
	Together types.String `tfsdk:"together"`
}

func groupAttribute(description string) schema.StringAttribute {
	return schema.StringAttribute{
		Optional: true, Description: description,
		Validators: matching(`^(\w[\w.-]{0,63})?$`, "a name of up to 64 letters, digits and any of _.-"),
	}
}

func placementAttribute() schema.SingleNestedAttribute {
	ha := path.MatchRoot("ha")
	return schema.SingleNestedAttribute{
		Optional: true, Description: "Its placement rules, with or without ha, which must then have neither hosts nor apart.",
		Validators: []validator.Object{objectvalidator.ConflictsWith(ha.AtName("hosts"), ha.AtName("apart"))},
		Attributes: map[string]schema.Attribute{
			"hosts":    setAttribute("The hosts that may run it; by default all.", check(api.CheckHostName)),
			"apart":    groupAttribute("Its keep-apart group."),
			"together": groupAttribute("Its keep-together group."),
		},
	}
}

func placementType() types.ObjectType { return placementAttribute().GetType().(types.ObjectType) }

// rules returns those of the attribute placement.
func (m guest) rules() api.PlacementRules {
	p := fields[placementRules](m.Placement)
	hosts := api.SortedSet(elements[string](p.Hosts))
	return api.PlacementRules{Hosts: hosts, Apart: p.Apart.ValueString(), Together: p.Together.ValueString()}
}

// readPlacement leaves the attribute null if it was, because the rules then belong to ha or to the administrator.
func readPlacement(prior types.Object, now api.PlacementRules) types.Object {
	if prior.IsNull() {
		return types.ObjectNull(placementType().AttrTypes)
	}
	p := fields[placementRules](prior)
	return must(types.ObjectValueFrom(context.Background(), placementType().AttrTypes, placementRules{
		Hosts: setOf(p.Hosts, types.StringType, now.Hosts), Apart: text(p.Apart, now.Apart), Together: text(p.Together, now.Together),
	}))
}

// policyIn returns the restart policy of a guest, without the rules if the attribute placement has them.
func (m guest) policyIn(o observed) *api.GuestHA {
	if o.HA == nil || m.Placement.IsNull() {
		return o.HA
	}
	policy := *o.HA
	policy.Hosts = nil
	policy.Apart = ""
	return &policy
}

// setPlacement precedes setHA. It also sets rules that are in force already if they come from ha, with which they would end.
func (u *updater) setPlacement(ctx context.Context) error {
	wanted := u.next.rules()
	isUnmanaged := u.next.Placement.IsNull() && u.reached.Placement.IsNull()
	isAdopted := u.reached.Placement.IsNull() && !wanted.IsZero()
	if isUnmanaged || (wanted.Equal(u.Rules) && !isAdopted) {
		return nil
	}
	if !u.Registered {
		if err := u.do(ctx, api.KindGuestRegister, api.RegisterArgs{Guest: u.Name}); err != nil {
			return err
		}
	}
	change := api.RuleChange{Hosts: new(append([]string{}, wanted.Hosts...)), Apart: &wanted.Apart, Together: &wanted.Together}
	return u.do(ctx, api.KindGuestSet, api.GuestSetArgs{Guest: u.Name, RuleChange: change})
}
