// Package lvm builds LVM command lines, parses their JSON reports and error messages, and lists device-mapper devices.
// It contains no policy. Messages and formats are those of LVM 2.03.16 to 2.03.40 in the C locale.
package lvm

import (
	"context"
	"path/filepath"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/run"
)

// LVM reads and changes volumes through a Runner. Safe for concurrent use.
type LVM struct {
	// DataStart returns pe_start of a physical volume; see LabelReader. If it fails, LVM is asked.
	DataStart func(ctx context.Context, device string) (int64, error)

	runner  run.Runner
	sysRoot string
}

// New returns an LVM. sysRoot is the sysfs mount point, "/sys" on a real host.
func New(r run.Runner, sysRoot string) *LVM {
	return &LVM{DataStart: LabelReader(filepath.Dir(sysRoot)), runner: r, sysRoot: sysRoot}
}

// Activate activates volumes, each "vg/lv", in mode EX or SH, and converts the locks of active ones in place. Some
// volumes may be activated even if it returns an *Error.
func (l *LVM) Activate(ctx context.Context, mode model.LockMode, names ...string) error {
	return l.do(ctx, ActivateCmd(mode, names...))
}

// Deactivate deactivates volumes and releases their locks. An inactive volume is not an error.
func (l *LVM) Deactivate(ctx context.Context, names ...string) error {
	return l.do(ctx, DeactivateCmd(names...))
}

// Version is LVM's own version, such as "2.03.31".
func (l *LVM) Version(ctx context.Context) (string, error) {
	cmd := run.Cmd{Name: "lvs", Args: []string{"--version"}}
	res, err := l.runner.Run(ctx, cmd)
	if err := Classify(cmd, res, err); err != nil {
		return "", err
	}
	for line := range strings.Lines(string(res.Stdout)) {
		// "  LVM version:     2.03.31(2) (2025-02-27)"
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), "LVM version:"); ok {
			version, _, _ := strings.Cut(strings.TrimSpace(rest), "(")
			if version = strings.TrimSpace(version); version != "" {
				return version, nil
			}
		}
	}
	return "", api.Errorf(api.KindInternal, "cannot read the LVM version: lvs --version printed %q", head(res.Stdout))
}

func (l *LVM) do(ctx context.Context, cmd run.Cmd) error {
	res, err := l.runner.Run(ctx, cmd)
	return Classify(cmd, res, err)
}

// head shortens program output for a message.
func head(out []byte) string {
	const limit = 200
	s := strings.ToValidUTF8(strings.TrimSpace(string(out)), "?")
	runes := []rune(s)
	if len(runes) > limit {
		return string(runes[:limit])
	}
	return s
}
