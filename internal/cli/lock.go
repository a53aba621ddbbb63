package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

func (p *program) lockCommand() *cli.Command {
	return noun("lock", "Manage volume locks", p.lockListCommand(), p.lockShowCommand(), p.lockTransferCommand(), p.lockWhereCommand())
}

func (p *program) lockListCommand() *cli.Command {
	return spec{
		name:    "lock list",
		args:    "[VG]",
		summary: "List the lock holders of all volumes",
		text: "Reads the leases of all managed volume groups, or of VG, and prints one row per volume and holder. STATE is " +
			"the holder's state in sanlock: live, fail, dead or unknown. ACTIVE, OPEN, USE and GUESTS cover only this " +
			"host unless --cluster is specified, which also reveals volumes that are active without a lock (MODE off).\n\n" +
			"KNOWN is the source of the information, normally `lease`. If the lease cannot be read, it is `hint` (the " +
			"last recorded holder confirmed it), `peers` (all hosts responded) or `unknown`.",
		example: "virtlvm lock list vg_san --cluster",
		flags: []cli.Flag{
			boolFlag("cluster", "Query every host for the state of its volumes"),
			boolFlag("stale", "List recorded holders that were found to be out of date"),
		},
		run: func(c *cli.Context, args []string) error {
			switch {
			case c.Bool("stale") && c.Bool("cluster"):
				return usageError("--cluster and --stale are mutually exclusive")
			case c.Bool("stale"):
				return requestList(p, c, quick, "stale hints", func(d *client.Client, ctx context.Context) ([]api.StaleHint, error) {
					return d.StaleHints(ctx, optional(args))
				}, p.stale)
			}
			return requestList(p, c, slow, "volumes", func(d *client.Client, ctx context.Context) ([]api.Lock, error) {
				return d.Locks(ctx, optional(args), c.Bool("cluster"))
			}, p.locks)
		},
	}.command()
}

func (p *program) locks(all []api.Lock) error {
	var rows [][]string
	for _, k := range all {
		note := p.lockNote(k)
		if len(k.Hosts) == 0 {
			host := ""
			if k.Known == api.KnownUnknown {
				host = "unknown"
			}
			rows = append(rows, []string{k.Volume, host, "", "", "", "", "", "", k.Known, note})
		}
		for _, h := range k.Hosts {
			rows = append(rows, []string{
				k.Volume, h.Host, p.lockMode(h.Mode), hostState(h.State, h.FreeIn), h.Active, h.Open, h.Use, list(h.Guests), k.Known, note,
			})
		}
	}
	return p.table("VOLUME|HOST|MODE|STATE|ACTIVE|OPEN|USE?|GUESTS|KNOWN?|NOTE", rows)
}

// lockNote lists the anomalies of a lock.
func (p *program) lockNote(k api.Lock) string {
	var notes []string
	if k.Converting {
		notes = append(notes, "lock conversion in progress")
	}
	if k.Recorded != nil {
		was := "none"
		if k.Recorded.Host != "" {
			was = k.Recorded.Host + "(" + p.lockMode(k.Recorded.Mode) + ")"
		}
		notes = append(notes, fmt.Sprintf("last known holder: %s, first seen %s", was, stamp(k.Recorded.At)))
	}
	for _, h := range k.Hosts {
		if h.Orphan {
			notes = append(notes, "orphaned lock on "+h.Host)
		}
	}
	if len(k.Silent) > 0 {
		notes = append(notes, "no response from "+list(k.Silent))
	}
	if k.Problem != "" {
		notes = append(notes, k.Problem)
	}
	return strings.Join(notes, "; ")
}

func (p *program) stale(hints []api.StaleHint) error {
	rows := make([][]string, 0, len(hints))
	for _, h := range hints {
		found := "none"
		switch {
		case h.Host != "":
			found = h.Host + "(" + p.lockMode(h.Mode) + ")"
		case h.Mode != "off":
			found = "several(" + p.lockMode(h.Mode) + ")"
		}
		rows = append(rows, []string{h.Volume, h.Was, found, stamp(h.At)})
	}
	return p.table("VOLUME|RECORDED|FOUND|AT", rows)
}

func (p *program) lockShowCommand() *cli.Command {
	return spec{
		name:    "lock show",
		args:    "VOLUME",
		summary: "Show the lock holders of a volume",
		text: "Reads the volume's lease and queries each holder for whether the volume is active and open, and for which " +
			"guest. FIRST SEEN is when this host first observed that holder; the lock may have moved between " +
			"observations. Exits with status 7 if the holder cannot be determined.",
		example: "virtlvm lock show vg_san/vm1",
		run: func(c *cli.Context, args []string) error {
			k, err := ask(c, quick, func(d *client.Client, ctx context.Context) (api.Lock, error) { return d.Lock(ctx, args[0]) })
			if err != nil {
				return err
			}
			if err := show(p, c, k, p.lock); err != nil || k.Known != api.KnownUnknown {
				return err
			}
			return api.Errorf(api.KindUnknown, "cannot determine which host holds %s; run `virtlvm check`", k.Volume)
		},
	}.command()
}

func (p *program) lock(k api.Lock) error {
	p.field("volume", k.Volume)
	p.field("uuid", k.UUID)
	p.field("lv_attr", k.Attr)
	p.field("source", k.Known)
	if note := p.lockNote(k); note != "" {
		p.field("note", note)
	}
	p.printf("\n")
	if len(k.Hosts) == 0 {
		if k.Known == api.KnownUnknown {
			p.printf("the lock holder is unknown\n")
		} else {
			p.printf("free: no host holds the lock\n")
		}
		return nil
	}
	rows := make([][]string, 0, len(k.Hosts))
	for _, h := range k.Hosts {
		rows = append(rows, []string{
			hostLabel(h.Host, h.Self), identifier(h.HostID), p.lockMode(h.Mode), hostState(h.State, h.FreeIn), stamp(h.Since),
			h.Active, h.Open, h.Use, list(h.Guests),
		})
	}
	return p.table("HOST|ID?|MODE|STATE|FIRST SEEN?|ACTIVE|OPEN|USE|GUESTS", rows)
}

func (p *program) lockWhereCommand() *cli.Command {
	return spec{
		name:    "lock where",
		args:    "VOLUME",
		summary: "Select the host for an operation on a volume",
		text: "Prints the host on which an operation should run, and why. The order of preference is: the host specified " +
			"with --on, the lock holder, a host whose guest uses the volume, and the first live host of the volume group. " +
			"A volume that several hosts share can only be read.",
		example: "virtlvm lock where vg_san/vm1 --op resize",
		flags: []cli.Flag{
			valueFlag("op", "Intended `OPERATION`: read, write, resize, snapshot or delete", "write"),
			valueFlag("on", "Prefer `HOST` if it is up", ""),
		},
		run: func(c *cli.Context, args []string) error {
			return request(p, c, quick, func(d *client.Client, ctx context.Context) (api.Endpoint, error) {
				return d.Where(ctx, args[0], c.String("op"), c.String("on"))
			}, func(e api.Endpoint) error {
				p.paragraph("", fmt.Sprintf("%s (%s: %s)", cell(e.Host), cell(e.Reason), cell(e.Text)))
				return nil
			})
		},
	}.command()
}
