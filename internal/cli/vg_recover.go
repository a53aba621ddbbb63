package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
	"virtlvm/internal/config/parse"
)

// recoveryTimeout allows for hosts that are down, and for LUNs that hang.
const recoveryTimeout = 10 * time.Minute

func (p *program) vgRecoverCommand() *cli.Command {
	return spec{
		name:    "vg recover",
		args:    "VG",
		summary: "Show how to repair a volume group whose metadata was overwritten",
		text: "Compares the copies of the metadata on all hosts and LUNs, saves the newest in /var/lib/virtlvm/metadata, and says whether " +
			"it can be outdated. It then names the volumes that have lost data, and prints the commands that restore the metadata and, " +
			"if necessary, the leases. It changes nothing on the shared storage, and needs neither the volume group nor its lockspace.\n\n" +
			"It prints no commands for a LUN that holds something else. The exit status is 0 only if there is nothing to repair. " +
			"Requires root.",
		example: "virtlvm vg recover vg_san",
		flags: []cli.Flag{
			valueFlag("file", "Use the copy in `FILE`", "the newest"),
			&cli.StringSliceFlag{Name: "device", Usage: "Name the device of a physical volume, as `UUID=DEVICE`; can be repeated"},
			valueFlag("overwritten", "`SIZE` of the damage at the start of each damaged LUN", "the zeros there"),
			boolFlag("accept-outdated", "Print the commands even if the copy is or may be outdated"),
		},
		run: func(c *cli.Context, args []string) error {
			q, err := recoveryRequest(c, args[0])
			if err != nil {
				return err
			}
			r, err := ask(c, recoveryTimeout, func(conn *client.Client, ctx context.Context) (api.VGRecovery, error) {
				return conn.VGRecovery(ctx, q)
			})
			if err != nil {
				return err
			}
			if err := show(p, c, r, p.vgRecovery); err != nil || r.Intact {
				return err
			}
			return problemsFound{}
		},
	}.command()
}

func recoveryRequest(c *cli.Context, vg string) (api.VGRecoveryRequest, error) {
	q := api.VGRecoveryRequest{VG: vg, Devices: map[string]string{}, AcceptOutdated: c.Bool("accept-outdated")}
	for _, pair := range listOption(c, "device") {
		uuid, device, _ := strings.Cut(pair, "=")
		if uuid == "" || device == "" || q.Devices[uuid] != "" {
			return q, misuse(c, "--device %q: specify each physical volume once, as UUID=DEVICE", pair)
		}
		q.Devices[uuid] = device
	}
	if c.IsSet("overwritten") {
		size, err := parse.Size(c.String("overwritten"))
		if err != nil {
			return q, usageError("--overwritten: %v", err)
		}
		if size.Sign != 0 || size.Unitless {
			return q, usageError("--overwritten needs a size with a unit and without a sign, such as 4M")
		}
		q.Overwritten = size.Bytes
	}
	if c.IsSet("file") {
		text, err := os.ReadFile(c.String("file"))
		if err != nil {
			return q, usageError("cannot read the copy: %v", err)
		}
		if len(text) == 0 {
			return q, usageError("cannot use %s: it is empty", c.String("file"))
		}
		q.Copy = string(text)
	}
	return q, nil
}

func (p *program) vgRecovery(r api.VGRecovery) error {
	if r.Intact {
		p.paragraph("", fmt.Sprintf("volume group %s (%s) is intact, so there is nothing to recover", r.VG, r.UUID))
		return nil
	}
	if len(r.Copies) > 0 {
		rows := collect(r.Copies, func(c api.MetadataCopy) []string {
			return []string{number(c.Seqno), c.Host, c.Source, stamp(c.Written), c.UUID, trueKeys(map[string]bool{"chosen": c.Chosen})}
		})
		if err := p.table("SEQNO|HOST|COPY|WRITTEN|VG UUID?|NOTES", rows); err != nil {
			return err
		}
		p.printf("\n")
	}
	p.vgDamage(r)
	if r.Problem != "" {
		p.field("problem", r.Problem)
	}
	if len(r.Steps) > 0 {
		p.printf("\n")
		p.paragraph("", "Run these steps as root. Begin each only when the previous one has succeeded on all its hosts.")
	}
	for i, step := range r.Steps {
		p.printf("\n")
		p.paragraph(fmt.Sprintf("%d. ", i+1), "On "+strings.Join(step.Hosts, ", ")+": "+step.Text)
		if len(step.Commands) > 0 { // never wrapped, and joined so that a failure ends what was pasted
			p.printf("\n    %s\n", strings.Join(collect(step.Commands, line), " &&\n    "))
		}
	}
	return nil
}

func (p *program) vgDamage(r api.VGRecovery) {
	if r.File != "" {
		p.field("copy", fmt.Sprintf("%s; saved as %s on %s", r.Freshness, r.File, r.Host))
	}
	for _, doubt := range r.Doubts {
		p.field("doubt", doubt)
	}
	for _, l := range r.LUNs {
		p.field("damaged", fmt.Sprintf("up to %s at the start of %s (physical volume %s)", api.FormatSize(l.Overwritten), l.Device, l.PV))
		if len(l.Volumes) == 0 {
			p.field("lost data", "none")
		} else {
			p.field("lost data", "in "+strings.Join(l.Volumes, ", ")+"; restore that from backups")
		}
	}
	if r.Leases != "" {
		p.field("leases", r.Leases)
	}
}
