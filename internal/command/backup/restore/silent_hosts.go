package restore

import (
	"context"

	"virtlvm/internal/cluster/lookup"
	"virtlvm/internal/cluster/silence"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/engine/activation"
)

// checkSilent fails if a restore in place must wait for a host that has not answered the lookup of its guest.
func (k restorer) checkSilent(ctx context.Context, p plan, g lookup.Guest) error {
	if p.New {
		return nil
	}
	err := deps.SilenceOf(k.Deps).CheckGuest(ctx, g)
	if err == nil && p.Lost.Any() {
		err = silence.Wait(g.Hosts.Silent, "no lock of the lost storage can show whether the guest still runs there")
	}
	if err != nil {
		return refuse.Undetermined("cannot restore guest %s: %v, or restore to a new guest with --name", p.Name, err)
	}
	return nil
}

// checkVolumesWithout fails if the planned volumes need the answer of a silent host.
func (k restorer) checkVolumesWithout(ctx context.Context, p plan, silent map[string]error) error {
	if len(silent) == 0 {
		return nil
	}
	if p.New {
		return k.newGuest(p).CheckRegistrable(ctx, p.newNames(), silent)
	}
	for _, old := range p.Old {
		v, err := k.Engine.Lookup(ctx, old.Name)
		if err != nil {
			return err
		}
		ruling, err := deps.SilenceOf(k.Deps).Predict(ctx, v, silent)
		if err != nil {
			return err
		}
		if ruling.Needed != "" {
			return refuse.InUse("cannot replace %s, because it %s; restore to a new guest with --name", old.Name, ruling.Needed)
		}
	}
	return nil
}

// lockWithoutSilent locks the rest of a guest if a host was silent at planning, and repeats the checks. That host may have run or
// changed the guest until the command got the record.
func (k restorer) lockWithoutSilent(ctx context.Context, w activation.Owner, p plan) error {
	if len(p.Silent) == 0 {
		return nil
	}
	_, silent, err := k.checkHosts(ctx, p)
	if err != nil {
		return refuse.InUse("%v", err)
	}
	return deps.SilenceOf(k.Deps).Lock(ctx, w, p.UUID, silent)
}
