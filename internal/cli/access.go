package cli

import (
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) accessCommand() *cli.Command {
	return noun("access", "Let a Unix group run the guests that have a tag", p.accessListCommand(), p.accessGrantCommand(),
		p.accessRevokeCommand())
}

func (p *program) accessGrantCommand() *cli.Command {
	return spec{
		name:    "access grant",
		args:    "GROUP",
		needs:   "--tag TAG --role ROLE",
		summary: "Give a Unix group a role on the guests that have a tag",
		text: "The role console opens consoles. The role operator also starts, stops, reboots, pauses and resumes, and creates, " +
			"reverts and deletes snapshots. Both see the history of these guests. The grant holds on all hosts, and replaces " +
			"the group's earlier one for that tag. Requires root.",
		example: "virtlvm access grant web-team --tag web --role operator",
		flags: backgroundFlags(
			grantTagFlag("Cover the guests that have `TAG`"),
			valueFlag("role", "Give the `ROLE` console or operator", ""),
			valueFlag("max-snapshots", "Let operators keep at most `NUMBER` snapshots of each guest", strconv.Itoa(api.DefaultMaxSnapshots)),
		),
		run: func(c *cli.Context, args []string) error {
			tag, err := grantTag(c)
			if err != nil {
				return err
			}
			if tag == "" {
				return misuse(c, "--tag is required")
			}
			if err := required(c, "role"); err != nil {
				return err
			}
			most, err := optionalNumber(c, "max-snapshots")
			if err != nil {
				return err
			}
			role := strings.ToLower(c.String("role"))
			return p.submit(c, api.KindAccessGrant, api.AccessGrantArgs{Group: args[0], Tag: tag, Role: role, MaxSnapshots: most})
		},
	}.command()
}

func (p *program) accessRevokeCommand() *cli.Command {
	return spec{
		name:    "access revoke",
		args:    "GROUP",
		summary: "Remove the grants of a Unix group",
		text: "The revocation holds on all hosts when the command returns, and closes the consoles that depended on the grants. " +
			"A command that has begun runs to its end, and snapshots remain. Requires root.",
		example: "virtlvm access revoke web-team",
		flags:   backgroundFlags(grantTagFlag("Remove only the grant for `TAG`")),
		run: func(c *cli.Context, args []string) error {
			tag, err := grantTag(c)
			if err != nil {
				return err
			}
			return p.submit(c, api.KindAccessRevoke, api.AccessRevokeArgs{Group: args[0], Tag: tag})
		},
	}.command()
}

// grantTagFlag takes a list, so that a second tag is noticed instead of replacing the first.
func grantTagFlag(usage string) cli.Flag { return &cli.StringSliceFlag{Name: "tag", Usage: usage} }

// grantTag returns the one tag of grantTagFlag, or "" without the option.
func grantTag(c *cli.Context) (string, error) {
	tags := listOption(c, "tag")
	if c.IsSet("tag") && len(tags) != 1 {
		return "", misuse(c, "a grant has exactly one tag; run the command once for each")
	}
	return optional(tags), nil
}

func (p *program) accessListCommand() *cli.Command {
	return spec{
		name:    "access list",
		summary: "List the grants",
		text: "Root and the group virtlvm see all grants, and other users those of their own groups. SNAPSHOTS is how many " +
			"operators may keep of each guest.",
		example: "virtlvm access list",
		run: func(c *cli.Context, _ []string) error {
			return requestList(p, c, slow, "grants", (*client.Client).Grants, func(grants []api.Grant) error {
				return p.grants(c, grants)
			})
		},
	}.command()
}

func (p *program) grants(c *cli.Context, grants []api.Grant) error {
	all, err := askCluster(c, (*client.Client).ClusterGuests)
	if err != nil {
		return err
	}
	return p.table("GROUP|TAG|ROLE|SNAPSHOTS|GUESTS", collect(grants, func(grant api.Grant) []string {
		var guests []string
		for _, g := range all.Guests {
			if slices.Contains(g.Tags, grant.Tag) {
				guests = append(guests, g.Name)
			}
		}
		snapshots := ""
		if grant.Role == api.RoleOperator {
			snapshots = strconv.Itoa(grant.MaxSnapshots)
		}
		return []string{grant.Group, grant.Tag, grant.Role, snapshots, list(guests)}
	}))
}

// delegatedGuests returns the UUIDs of the guests for which a delegate may submit a command type. It returns nil for other users.
func delegatedGuests(c *cli.Context, kind string) ([]string, error) {
	access, err := askCluster(c, (*client.Client).Access)
	if err != nil || access.Level != api.LevelDelegate {
		return nil, err
	}
	var uuids []string
	for _, guest := range access.Guests {
		if slices.Contains(guest.Commands, kind) {
			uuids = append(uuids, guest.UUID)
		}
	}
	if uuids == nil {
		return nil, api.Errorf(api.KindForbidden, "permission denied: your grants allow %s for no guest; see `virtlvm access list`", kind)
	}
	return uuids, nil
}
