package lvm

import (
	"context"

	"virtlvm/internal/base/run"
)

// Attr reads the local lv_attr of volume "vg/lv", such as "-wi-ao----" (see lvs(8)). It is for display only and shows
// neither remote holders nor their modes.
func (l *LVM) Attr(ctx context.Context, name string) (string, error) {
	cmd := run.Cmd{
		Name: "lvs", Args: []string{"--reportformat", "json", "-o", "lv_attr", name},
		Err: CheckName(name),
	}
	res, err := l.runner.Run(ctx, cmd)
	res = withLog(res)
	if err := Classify(cmd, res, err); err != nil {
		return "", err
	}
	rep, err := parseReport("lvs", res.Stdout)
	if err != nil {
		return "", err
	}
	for _, part := range rep.Report {
		for _, r := range part.LV {
			return r.text("lv_attr"), nil
		}
	}
	return "", nil
}
