package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/internal/base/model"
)

// RoomFor returns the space for new volumes. Those of a compaction may take from the reserve, because they replace larger ones.
func (g Group) RoomFor(isCompaction bool) int64 {
	if isCompaction {
		return g.RoomToCompact()
	}
	return g.Available()
}

// RoomToCompact leaves half of the free space to the running guests.
func (g Group) RoomToCompact() int64 { return max(g.Available(), g.Free/2) }

// Gains returns the ways to free space that lose no current data and that work with the space that is free now, the largest
// first. disks are the volumes of all VGs, and reclaimable has the estimates for this one's, by LV name.
func (g Group) Gains(disks model.Disks, reclaimable map[string]int64) (gains []api.SpaceGain) {
	if prunable := disks.Prunable(g.Name); len(prunable) > 0 {
		prune := api.SpaceGain{
			Kind: api.GainPrune, What: "leftovers of moves and restores", Command: api.CommandLine("virtlvm volume prune %s", g.Name),
		}
		for _, v := range prunable {
			prune.Bytes += v.Size
		}
		gains = append(gains, prune)
	}
	for _, v := range disks {
		gain := reclaimable[v.LV]
		copyFits := v.Size-gain <= g.RoomToCompact()
		if v.VG != g.Name || gain == 0 || !copyFits {
			continue
		}
		gains = append(gains, api.SpaceGain{
			Kind: api.GainCompact, Bytes: gain, Volume: v.Name(), What: "unused space",
			Command: api.CommandLine("virtlvm volume compact %s", v.Name()),
		})
	}
	SortGains(gains)
	return gains
}

// SortGains puts the largest first.
func SortGains(gains []api.SpaceGain) {
	slices.SortFunc(gains, func(a, b api.SpaceGain) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Command, b.Command))
	})
}

// Remedy says how to get space in a VG, beginning with the largest gains.
func Remedy(vg string, gains ...api.SpaceGain) api.Text {
	const mostNamed = 3
	general := api.FillIn(alarm.SpaceRemedy, strings.NewReplacer("{vg}", vg))
	if len(gains) == 0 {
		return general
	}
	var named []string
	var remedies []api.Remedy
	for _, gain := range gains[:min(len(gains), mostNamed)] {
		named = append(named, fmt.Sprintf("%s with '%s'", api.FormatSize(gain.Bytes), gain.Command))
		if gain.Kind == api.GainCompact {
			remedies = append(remedies, api.Advise("virtlvm volume compact %s", gain.Volume))
		}
	}
	message := "free about " + strings.Join(named, ", and ") + "; for more, " + general.Message
	return api.Text{Message: message, Remedies: api.RemediesIn(message, remedies, general.Remedies)}
}
