package cli

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/config/parse"
)

func (p *program) clusterRestoreCommand() *cli.Command {
	return spec{
		name:    "cluster restore",
		needs:   "--from DIR|REMOTE",
		summary: "Restore all guests from a backup directory or a remote",
		text: "Shows its plan, with all that it cannot bring, and in a terminal asks for confirmation. It then restores the guests " +
			"that the cluster lacks, with their settings: the highest priority first, and on all hosts at once. The backup policies " +
			"come back suspended, and the grants if the cluster has lost its record. The hosts get the network filters and networks of " +
			"those guests. Nothing that exists is replaced, so you can repeat the command. Only root can restore a cluster.",
		example: "virtlvm cluster restore --from offsite: --as-of '2027-03-01 06:00' --map-network br0=br1 --start",
		flags: backgroundFlags(
			valueFlag("from", "The backup directory or the remote `SOURCE`", "", "dir", "remote"),
			valueFlag("as-of", "Restore the guests that existed at `TIME`, such as '2027-03-01 06:00', from their last backups until then", "now"),
			valueFlag("cluster", "Restore only what the cluster `ID` has uploaded, if the remote also has a drill's backups", ""),
			&cli.StringSliceFlag{
				Name: "guests", Aliases: []string{"guest"}, Usage: "Restore only the guests in `LIST`, by name or pattern, and no policy",
				DefaultText: "all",
			},
			&cli.StringSliceFlag{Name: "except", Usage: "Leave out the guests in `LIST`"},
			&cli.StringSliceFlag{
				Name: "map-network", Usage: "Replace a network or bridge as in `OLD=NEW`; none removes its interfaces; can be repeated",
			},
			&cli.StringSliceFlag{Name: "map-vg", Usage: "Replace a volume group as in `OLD=NEW`; can be repeated"},
			valueFlag("to-vg", "Create all other volumes in the volume group `VG`", "the original or the only one", "vg"),
			boolFlag("start", "Start the guests that were running"),
			valueFlag("parallel", "Run at most `NUMBER` restores at a time on each host", "4"),
			bandwidthFlag("each restore"),
			yesFlag(),
		),
		prepare: func(c *cli.Context) error {
			if strings.Contains(c.String("from"), ":") {
				return nil
			}
			return prepareBackupDir("from")(c)
		},
		run: p.restoreCluster,
	}.command()
}

func (p *program) restoreCluster(c *cli.Context, _ []string) error {
	a := api.ClusterRestoreArgs{
		From: c.String("from"), Cluster: c.String("cluster"), Guests: listOption(c, "guests"), Except: listOption(c, "except"),
		ToVG: c.String("to-vg"), Start: c.Bool("start"), Bandwidth: c.Int64("bandwidth"),
	}
	var errs [3]error
	a.Networks, errs[0] = mapOption(c, "map-network")
	a.VGs, errs[1] = mapOption(c, "map-vg")
	a.AsOf, errs[2] = pointInTime(c, "as-of")
	parallel, err := optionalNumber(c, "parallel")
	switch err := cmp.Or(append(errs[:], err)...); {
	case err != nil:
		return err
	case c.IsSet("guests") && len(a.Guests) == 0:
		return misuse(c, "--guests needs at least one name or pattern")
	case parallel != nil && *parallel < 1:
		return misuse(c, "--parallel must be at least 1")
	case parallel != nil:
		a.Parallel = *parallel
	}
	r := asking(question{text: "Restore these guests?"})
	r.isAnnounced = !c.Bool("json")
	return p.submitReviewed(c, api.KindClusterRestore, a, r)
}

// mapOption returns the values of an option of the form OLD=NEW. A network's own options, such as vlan=5, stay with it.
func mapOption(c *cli.Context, name string) (map[string]string, error) {
	all, last := map[string]string{}, ""
	for _, pair := range listOption(c, name) {
		from, to, _ := strings.Cut(pair, "=")
		switch {
		case last != "" && name == "map-network" && slices.Contains([]string{"vlan", "trunk", "portgroup"}, from):
			all[last] += "," + pair
		case from == "" || to == "":
			return nil, misuse(c, "--%s takes OLD=NEW, not %q", name, pair)
		case all[from] != "":
			return nil, misuse(c, "--%s maps %s twice", name, from)
		default:
			all[from], last = to, from
		}
	}
	return all, nil
}

// pointInTime parses a time in the local zone, unless it has another. What it omits is included: a date means the end of
// that day.
func pointInTime(c *cli.Context, name string) (time.Time, error) {
	if !c.IsSet(name) {
		return time.Time{}, nil
	}
	period, err := parse.Time(c.String(name), time.Now())
	if err != nil {
		return time.Time{}, usageError("--%s: %v", name, err)
	}
	return period.End, nil
}
