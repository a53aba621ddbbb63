package remote

import (
	"context"
	"fmt"

	"virtlvm/internal/command"
)

// Explain implements deps.Command.
func (k accepter) Explain(ctx context.Context, d *command.Description, p acceptPlan) error {
	stored, err := k.Policies().Read(ctx)
	if err != nil {
		return err
	}
	var accepted string
	if n := len(stored.Remotes[p.Remote].IDs); n > 0 {
		accepted = fmt.Sprint(n, " known")
	}

	remote := command.Object{Name: "remote " + p.Remote}
	if p.Undo {
		d.Change(remote, "accepted identities", accepted, "")
		return nil
	}
	d.Change(remote, "accepted identities", accepted, "the present one is added, if it is new")
	if p.TakeOver {
		change := d.Change(remote, "owner of the chains of this cluster's guests", "the cluster that has uploaded them", "this cluster")
		change.Detail = fmt.Sprint("guests: ", len(p.Guests))
	}
	return nil
}
