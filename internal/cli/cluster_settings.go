package cli

import (
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config"
)

func (p *program) clusterSetCommand() *cli.Command {
	var flags []cli.Flag
	for _, s := range config.Settings {
		flags = append(flags, valueFlag(s.Name, "Set it to `"+s.Placeholder+"`. "+s.Text, ""))
	}
	flags = append(flags,
		&cli.StringSliceFlag{Name: "unset", Usage: "Remove the cluster's value of `SETTING`; can be repeated"},
		&cli.StringSliceFlag{Name: "forget", Usage: "Remove the values of the former host `NAME`, if `virtlvm host remove` cannot"},
		yesFlag(),
	)
	return spec{
		name:    "cluster set",
		summary: "Change settings of the cluster",
		text: "Stores the values on the shared storage, for all hosts. If a host's virtlvm.toml sets one too, zeroing, the longer " +
			"retention and the earlier alarm win. In a terminal, a shorter retention needs confirmation. Requires root.",
		example: "virtlvm cluster set --zero-on-delete on --keep-audit 730d",
		flags:   backgroundFlags(flags...),
		run: func(c *cli.Context, _ []string) error {
			request := api.ClusterSetArgs{Set: map[string]string{}, Unset: listOption(c, "unset"), Forget: listOption(c, "forget")}
			for _, s := range config.Settings {
				if !c.IsSet(s.Name) {
					continue
				}
				value, err := s.Parse(c.String(s.Name))
				if err != nil {
					return misuse(c, "%v", err)
				}
				request.Set[s.Name] = value
			}
			if len(request.Set)+len(request.Unset)+len(request.Forget) == 0 {
				return misuse(c, "specify at least one setting")
			}
			return p.submitReviewed(c, api.KindClusterSet, request, review{question: askBeforePruning})
		},
	}.command()
}

// askBeforePruning has a question only for a plan that shortens a retention.
func askBeforePruning(plan api.CommandPlan) question {
	if len(plan.Losses) == 0 {
		return question{}
	}
	return question{text: "Remove the older history on all hosts?", subject: "the cluster"}
}

func (p *program) clusterShowCommand() *cli.Command {
	return spec{
		name:    "cluster show",
		summary: "Show the settings of the cluster",
		text:    "VALUE is in effect. CLUSTER is from `virtlvm cluster set`, and HOSTS has what the virtlvm.toml of each host sets.",
		example: "virtlvm cluster show",
		run: func(c *cli.Context, _ []string) error {
			return request(p, c, slow, (*client.Client).ClusterSettings, p.clusterSettings)
		},
	}.command()
}

func (p *program) clusterSettings(all api.ClusterSettings) error {
	if all.Unread != "" {
		p.paragraph("warning: ", all.Unread+"; until then, this host applies these values")
	}
	return p.table("SETTING|VALUE|DEFAULT|CLUSTER|HOSTS", collect(all.Settings, func(s api.ClusterSetting) []string {
		var hosts []string
		for _, host := range slices.Sorted(maps.Keys(s.Hosts)) {
			hosts = append(hosts, host+"="+s.Hosts[host])
		}
		return []string{s.Name, s.Value, s.Default, s.Cluster, strings.Join(hosts, " ")}
	}))
}
