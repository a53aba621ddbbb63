package cli

import (
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
)

func (p *program) guestRegisterCommand() *cli.Command {
	return spec{
		name:    "guest register",
		args:    "[GUEST]",
		summary: "Keep a guest's definition and state on the shared storage",
		text: "Stores the definition, NVRAM, TPM state and wanted run state in the guest's record, and defines the guest on every " +
			"host. From then on, an edit on any host reaches the others, and no host starts the guest with an outdated " +
			"definition or state. Its secrets and network filters are not stored, but copied to the hosts that may run it.\n\n" +
			"With --renew, a guest that is shut off and has lost only its record gets a new one. It keeps its disks and automatic restart.",
		example: "virtlvm guest register web1",
		flags: backgroundFlags(
			boolFlag("all", "Register the guests of all hosts"),
			boolFlag("renew", "Replace a record that no host can read"),
		),
		run: p.submitForGuests(api.KindGuestRegister, false),
	}.command()
}

func (p *program) guestUnregisterCommand() *cli.Command {
	return spec{
		name:    "guest unregister",
		args:    "[GUEST]",
		summary: "Stop sharing a guest's definition and state",
		text: "The host on which the guest is running or saved, or else this host, keeps the newest definition and state. Other hosts remove a " +
			"definition that they had only because of the registration, with its NVRAM and TPM state. The disks are not affected. " +
			"The command also ends a registration whose record is damaged, or whose volume group no host finds.",
		example: "virtlvm guest unregister web1",
		flags:   backgroundFlags(boolFlag("all", "Unregister all registered guests")),
		run:     p.submitForGuests(api.KindGuestUnregister, true),
	}.command()
}

// submitForGuests runs a command for one guest, or with --all for each guest that is registered or not. One guest's
// failure does not stop the others.
func (p *program) submitForGuests(kind string, registered bool) func(*cli.Context, []string) error {
	return func(c *cli.Context, args []string) error {
		switch {
		case c.Bool("all") == (len(args) > 0):
			return misuse(c, "specify either GUEST or --all")
		case c.Bool("all") && c.Bool("renew"):
			return misuse(c, "--renew needs a GUEST")
		case len(args) > 0:
			return p.submit(c, kind, api.RegisterArgs{Guest: args[0], Renew: c.Bool("renew")})
		}
		job := guestJob{kind: kind, parallel: parallelRemovals}
		job.arguments = func(_ *cli.Context, guest string) (any, error) { return api.RegisterArgs{Guest: guest}, nil }
		return p.runForSelection(c, job, func(all api.ClusterGuests) (runs []*guestRun, _ error) {
			if !c.Bool("json") {
				p.warnUnreachable(all.Unreachable)
			}
			for _, g := range all.Guests {
				if g.Registered == registered {
					runs = append(runs, &guestRun{name: g.Name})
				}
			}
			return runs, nil
		})
	}
}

func (p *program) guestResolveCommand() *cli.Command {
	return spec{
		name:    "guest resolve",
		args:    "GUEST",
		needs:   "--keep CHOICE",
		summary: "Choose between the differing definitions of a guest",
		text: "If two hosts edit a registered guest at the same time, the first edit is stored and the other is kept as a conflict, " +
			"which `virtlvm status` reports with the file to compare. The guest cannot be started manually until you choose. " +
			"All versions remain in /var/lib/virtlvm/registry/kept. For a guest that is not registered, the disks in the " +
			"definition on the chosen host replace those on all other hosts, and the result lists the disks that were replaced. " +
			"If a host has failed while virsh switched a disk to another image, the chosen definition also decides which image is current.",
		example: "virtlvm guest resolve web1 --keep kvm-b",
		flags:   backgroundFlags(valueFlag("keep", "Keep `CHOICE`: the name of the host with the edit, or stored", "")),
		run: func(c *cli.Context, args []string) (err error) {
			keep := c.String("keep")
			switch {
			case keep == "":
				return misuse(c, "specify --keep HOST or --keep "+api.KeepStored)
			case strings.EqualFold(keep, api.KeepStored):
				keep = api.KeepStored
			default:
				if keep, err = resolveHost(c, keep); err != nil {
					return err
				}
			}
			return p.submit(c, api.KindGuestResolve, api.ResolveEditArgs{Guest: args[0], Keep: keep})
		},
	}.command()
}

func (p *program) warnUnreachable(hosts []string) {
	if len(hosts) > 0 {
		p.paragraph("warning: ", "cannot list the guests of "+strings.Join(hosts, ", ")+"; see `virtlvm host list`")
	}
}

func (p *program) clusterGuests(all api.ClusterGuests) error {
	p.warnUnreachable(all.Unreachable)
	return p.table("GUEST|STATE|HOST|REGISTERED|HA|DEFINED ON|TAGS|PROBLEM", collect(all.Guests, func(g api.ClusterGuest) []string {
		ha := ""
		if g.HA != nil {
			ha = g.HA.State
		}
		return []string{
			g.Name, g.State, g.Host, api.YesNo(g.Registered), ha, strings.Join(g.DefinedOn, ","), strings.Join(g.Tags, ","), g.Problem,
		}
	}))
}
