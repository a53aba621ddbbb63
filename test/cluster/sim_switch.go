package cluster

import (
	"context"
	"strings"

	"virtlvm/internal/base/model"
)

// keepDisks decides what a failure during a hot-plug has left open: the guests keep their disks.
func (h *Host) keepDisks(ctx context.Context) error {
	all, err := h.Engine().ManagedVolumes(ctx)
	for _, v := range all {
		for _, tag := range v.TagsWith(model.TagSwitching) {
			if !strings.HasSuffix(tag, ":vg_san/plug") {
				continue
			}
			if _, err := h.RunContext(ctx, "lvchange", "--deltag", tag, v.Name()); err != nil {
				return err
			}
		}
	}
	return err
}
