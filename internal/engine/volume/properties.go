package volume

import (
	"context"
	"fmt"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/activation"
	"virtlvm/internal/engine/executor"
	"virtlvm/internal/journal"
	"virtlvm/internal/san/lvm"
)

// Properties reads the LVM settings that a volume passes on to its replacement. Those of the zero Volume are zero.
func (ed *Editor) Properties(ctx context.Context, v model.Volume) (p model.Properties, _ error) {
	if v.LV == "" {
		return p, nil
	}
	cmd := lvm.PropertiesCmd(v.Name())
	cmd.Timeout = ed.Settings().CommandTimeout
	res, err := ed.Executor.Runner.Run(ctx, cmd)
	if err = lvm.Classify(cmd, res, err); err == nil {
		p, err = lvm.ParseProperties(res.Stdout)
	}
	if err != nil {
		return p, api.Errorf(executor.KindOf(err), "cannot read the properties of %s: %v", v.Name(), err)
	}
	return p, nil
}

// Inherit gives a new volume the properties of the one that it replaces. It is idempotent. The data is valid without
// them, so it returns only the errors that require a retry.
func (ed *Editor) Inherit(ctx context.Context, w activation.Owner, v model.Volume, want model.Properties) error {
	if want == (model.Properties{}) {
		return nil
	}
	err := ed.setProperties(w.Context(ctx), v, want)
	needsRetry := ctx.Err() != nil || api.KindOf(err) == api.KindUnknown || api.KindOf(err) == api.KindStuck
	if err == nil || needsRetry {
		return err
	}
	ed.Log.Warn("cannot give a volume the properties of its predecessor; set them with lvchange", "volume", v.Name(), "properties", want, "err", err)
	return nil
}

func (ed *Editor) setProperties(ctx context.Context, v model.Volume, want model.Properties) error {
	_, unlock, err := ed.lockForChange(ctx, v)
	if err != nil {
		return err
	}
	defer unlock()
	ctx = context.WithoutCancel(ctx)
	have, err := ed.Properties(ctx, v)
	cmd, needed := lvm.SetPropertiesCmd(v.Name(), have, want)
	if err != nil || !needed {
		return err
	}
	e, err := ed.Executor.Begin(ctx, "properties", cmd, []model.Volume{v}, journal.HoldChange{}, executor.Journalled)
	if err != nil {
		return err
	}
	if ed.Executor.Finish(ctx, e, e.Err == nil, fmt.Sprintf("%s should have %+v", v.Name(), want)); e.Err != nil {
		return api.Errorf(executor.KindOf(e.Err), "cannot change %s: %v", v.Name(), e.Err)
	}
	return nil
}
