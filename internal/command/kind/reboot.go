package kind

import (
	"context"

	"virtlvm/internal/command"
)

// CatchingUp keeps a command that continues after a reboot from acting on a definition that other hosts have since replaced.
// catchUp installs the newest definition of a guest.
func CatchingUp(k Kind, catchUp func(ctx context.Context, uuid string) error) Kind {
	return catchingUp{k, catchUp}
}

type catchingUp struct {
	Kind
	catchUp func(ctx context.Context, uuid string) error
}

func (k catchingUp) Finish(ctx context.Context, c command.Command, s command.Status) (command.Verdict, error) {
	for _, t := range c.Targets {
		isGuest := t.Volume.VG == ""
		if !c.Rebooted || !isGuest {
			continue
		}
		if err := k.catchUp(ctx, t.Volume.LV); err != nil {
			return command.Verdict{}, err
		}
	}
	return k.Kind.Finish(ctx, c, s)
}
