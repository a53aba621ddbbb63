package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/account"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/command"
	"virtlvm/internal/command/kind"
	"virtlvm/internal/command/shared/refuse"
)

// mostSnapshots bounds api.Grant.MaxSnapshots.
const mostSnapshots = 100

// grant implements access.grant.
type grant struct{ base }

// grantPlan is the stored plan.
type grantPlan struct {
	api.AccessGrantArgs

	before api.Grant // as planned; zero for a new grant
	guests []string  // those that have the tag
}

// concerns reports whether the request replaces a grant.
func (p grantPlan) concerns(g api.Grant) bool { return g.Group == p.Group && g.Tag == p.Tag }

// presentIn returns the grant that the request replaces, or the zero value.
func (p grantPlan) presentIn(all []api.Grant) api.Grant {
	if i := slices.IndexFunc(all, p.concerns); i >= 0 {
		return all[i]
	}
	return api.Grant{}
}

// appliedTo returns the grant that takes the place of one, which is zero if there is none.
func (p grantPlan) appliedTo(present api.Grant) api.Grant {
	next := api.Grant{Group: p.Group, Tag: p.Tag, Role: p.Role}
	switch {
	case p.Role != api.RoleOperator:
	case p.MaxSnapshots != nil:
		next.MaxSnapshots = *p.MaxSnapshots
	case present.Role == api.RoleOperator:
		next.MaxSnapshots = present.MaxSnapshots
	default:
		next.MaxSnapshots = api.DefaultMaxSnapshots
	}
	return next
}

func (k grant) declare() command.Kind {
	return kind.New(k.Engine, kind.Type[api.AccessGrantArgs, grantPlan]{
		Plan:      k.plan,
		Explain:   k.explain,
		Action:    func(plan grantPlan) string { return "grant access to group " + plan.Group },
		Work:      kind.Direct(k.store),
		Judge:     k.judge,
		Unplanned: func(args api.AccessGrantArgs) grantPlan { return grantPlan{AccessGrantArgs: args} },
	})
}

func (k grant) plan(ctx context.Context, args api.AccessGrantArgs) (command.Plan, error) {
	if err := checkGrant(args); err != nil {
		return command.Plan{}, err
	}
	_, err := account.GroupID(ctx, args.Group)
	if errors.Is(err, account.ErrUnknown) {
		return command.Plan{}, refuse.BadRequest("%s has no Unix group %q; create it, or check the name with %s",
			k.Host, args.Group, api.Advise("getent group %s", args.Group))
	}
	if err != nil {
		return command.Plan{}, err
	}
	all, err := k.read(ctx)
	if err != nil {
		return command.Plan{}, err
	}

	plan := grantPlan{AccessGrantArgs: args, guests: k.guestsWith(ctx, args.Tag)}
	plan.before = plan.presentIn(all)
	return command.Plan{Targets: targets(args.Group), Record: plan}, nil
}

func checkGrant(args api.AccessGrantArgs) error {
	snapshots := *cmp.Or(args.MaxSnapshots, new(0))
	switch {
	case args.Group == "":
		return refuse.BadRequest("no group is specified")
	case api.OneLine(args.Group) != args.Group:
		return refuse.BadRequest("invalid group name %q", args.Group)
	case args.Role != api.RoleConsole && args.Role != api.RoleOperator:
		return refuse.BadRequest("unknown role %q; specify %s or %s", args.Role, api.RoleConsole, api.RoleOperator)
	case snapshots < 0 || snapshots > mostSnapshots:
		return refuse.BadRequest("invalid number of snapshots: %d; specify 0 to %d", snapshots, mostSnapshots)
	case snapshots > 0 && args.Role == api.RoleConsole:
		return refuse.BadRequest("the role %s creates no snapshots; omit --max-snapshots", args.Role)
	}
	return api.CheckTags(args.Tag)
}

// guestsWith names the guests that have a tag, and warns of one that may be misspelled.
func (k grant) guestsWith(ctx context.Context, tag string) (names []string) {
	guests, err := k.Lookup().CurrentCopies(ctx, "")
	tolerate.Warn(ctx, "list the guests with the tag", err)
	for _, guest := range slices.DeleteFunc(guests, func(c lookup.Copy) bool { return !slices.Contains(c.Tags, tag) }) {
		names = append(names, guest.Name)
	}
	if len(names) == 0 && err == nil {
		api.Warn(ctx, api.WarnOther, "", "no guest has the tag %s yet", tag)
	}
	return names
}

func (grant) explain(_ context.Context, d *command.Description, plan grantPlan) error {
	next := plan.appliedTo(plan.before)
	d.Change(objectOf(next), "role", plan.before.Role, next.Role).Detail = strings.Join(plan.guests, ", ")
	d.Change(objectOf(next), "snapshots of each guest", snapshotsOf(plan.before), snapshotsOf(next))
	return nil
}

func snapshotsOf(g api.Grant) string {
	if g.Role != api.RoleOperator {
		return ""
	}
	return strconv.Itoa(g.MaxSnapshots)
}

func (k grant) store(ctx context.Context, r *kind.Run[grantPlan]) error {
	var stored api.Grant
	err := k.update(ctx, r.Key, func(all []api.Grant) []api.Grant {
		stored = r.Plan.appliedTo(r.Plan.presentIn(all))
		return append(slices.DeleteFunc(all, r.Plan.concerns), stored)
	})
	if err != nil {
		return r.Fail(ctx, err)
	}
	return granted(r.Attempt, stored)
}

// granted ends a command whose grant is stored.
func granted(r *kind.Attempt, g api.Grant) error {
	r.SetResult(g)
	limit := ""
	if g.Role == api.RoleOperator {
		limit = fmt.Sprintf(", with a limit of %d on the snapshots of each", g.MaxSnapshots)
	}
	return kind.Done("group %s has the role %s on the guests with the tag %s%s", g.Group, g.Role, g.Tag, limit)
}

// judge finds a success if the command would change nothing.
func (k grant) judge(ctx context.Context, r *kind.Run[grantPlan]) error {
	all, err := k.read(ctx)
	if err != nil {
		return err
	}
	present := r.Plan.presentIn(all)
	if r.Plan.appliedTo(present) != present {
		return kind.Failed("%s failed before it had stored the grant; repeat the command", r.Executor)
	}
	return granted(r.Attempt, present)
}
