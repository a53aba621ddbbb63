package deps

import (
	"strconv"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/internal/libvirt/domain"
	"virtlvm/internal/libvirt/domain/derive"
)

// DescribeReplacement is DescribeDefinition for a revert or restore, through which a guest keeps its present limits and tags.
func DescribeReplacement(d *command.Description, guest command.Object, present, earlier []byte) error {
	next, err := derive.WithLimitsOf(earlier, present)
	if err != nil {
		return err
	}
	now, err := domain.Parse(present)
	if err != nil {
		return err
	}
	next, err = derive.WithTags(next, now.Tags)
	if err != nil {
		return err
	}
	return DescribeDefinition(d, guest, present, next)
}

func describeLimits(d *command.Description, guest command.Object, from, to api.GuestSettings) {
	d.Change(guest, "disk limit", from.DiskLimit.String(), to.DiskLimit.String())
	d.Change(guest, "CPU weight", unlessZero(from.CPUWeight, strconv.Itoa), unlessZero(to.CPUWeight, strconv.Itoa))
	d.Change(guest, "other limits", strings.Join(from.OtherLimits, "; "), strings.Join(to.OtherLimits, "; "))
}
