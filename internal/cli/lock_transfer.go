package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

const (
	// expiryTimeout is the default timeout with --wait. It exceeds sanlock's default lease expiry time.
	expiryTimeout = 10 * time.Minute
	// maxTransfer keeps a request within the daemon's size limit.
	maxTransfer = 500
)

func (p *program) lockTransferCommand() *cli.Command {
	return spec{
		name:    "lock transfer",
		args:    "[VOLUME...]",
		summary: "Transfer the locks of idle volumes to a host",
		text: "Releases each volume on its holder and locks it exclusively on the destination. The destination retains the " +
			"lock until a guest or another host needs it, or you run `virtlvm volume deactivate`. If the destination " +
			"cannot acquire the lock, the previous holder reacquires it.\n\n" +
			"A volume is refused if it is in use or was not activated by virtlvm. The lock of a failed host is never " +
			"forced; the error states when its lease expires. The exit status is that of the first volume that fails.",
		example: "virtlvm lock transfer vg_san/vm1 vg_san/vm1-data --to-host kvm-b",
		needs:   "--to-host HOST",
		flags: []cli.Flag{
			valueFlag("to-host", "Destination `HOST`", "", "to"),
			valueFlag("guest", "Transfer all locks retained for `GUEST`, which must be shut off", ""),
			boolFlag("wait", "Wait for the lease of a failed holder to expire"),
		},
		run: p.lockTransfer,
	}.command()
}

func (p *program) lockTransfer(c *cli.Context, volumes []string) error {
	req := api.TransferRequest{Volumes: volumes, Guest: c.String("guest"), To: c.String("to-host"), Wait: c.Bool("wait")}
	switch {
	case req.To == "":
		return required(c, "to-host")
	case (len(volumes) == 0) == (req.Guest == ""):
		return misuse(c, "specify either volumes or --guest")
	case len(volumes) > maxTransfer:
		return usageError("cannot transfer more than %d locks at a time", maxTransfer)
	}
	limit := slow
	if req.Wait {
		limit = expiryTimeout
	}
	result, err := ask(c, limit, func(d *client.Client, ctx context.Context) (api.TransferResult, error) { return d.Transfer(ctx, req) })
	if err != nil {
		return err
	}
	if err := show(p, c, result, p.transfers); err != nil {
		return err
	}
	failed := slices.DeleteFunc(slices.Clone(result.Volumes), func(t api.Transfer) bool { return t.Error == nil })
	switch {
	case len(failed) == 0:
		return nil
	case len(result.Volumes) == 1:
		return failed[0].Error
	}
	return api.NewError(failed[0].Error.Kind, fmt.Sprintf("%d of %d volumes could not be moved to %s", len(failed), len(result.Volumes), result.To))
}

func (p *program) transfers(r api.TransferResult) error {
	if len(r.Volumes) == 1 && r.Volumes[0].Error != nil {
		return nil // reported as the command's error
	}
	rows := make([][]string, 0, len(r.Volumes))
	for _, t := range r.Volumes {
		what := "moved"
		switch {
		case t.Error != nil:
			what = t.Error.Message
		case !t.Moved:
			what = "already on the destination"
		}
		rows = append(rows, []string{t.Volume, t.From, r.To, what})
	}
	return p.table("VOLUME|FROM|TO|RESULT", rows)
}
