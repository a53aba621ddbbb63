package cli

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"virtlvm/internal/api"
	"virtlvm/internal/client"
)

// spaceShare is a row of `vg space --by`. Sizes are the bytes that volumes take of their volume groups.
type spaceShare struct {
	Guest     string `json:"guest,omitempty"`
	Tag       string `json:"tag,omitempty"` // absent for the guests without any
	Guests    int    `json:"guests"`
	Disks     int64  `json:"disks"`
	Snapshots int64  `json:"snapshots"`
	Other     int64  `json:"other"`
	Total     int64  `json:"total"`
}

func (p *program) spaceBy(c *cli.Context, vg string) error {
	grouping := strings.ToLower(c.String("by"))
	if grouping != "guest" && grouping != "tag" {
		return misuse(c, "specify --by guest or --by tag")
	}
	read := func(conn *client.Client, ctx context.Context) ([]spaceShare, error) {
		volumes, err := conn.VolumesWithPurposes(ctx, vg)
		if err != nil {
			return nil, err
		}
		all, err := conn.ClusterGuests(ctx)
		if err != nil {
			return nil, err
		}
		if unlisted := slices.Concat(all.Unreachable, all.Down); len(unlisted) > 0 {
			warn(c, "the sums lack the unregistered guests of "+strings.Join(unlisted, ", ")+"; see `virtlvm host list`")
		}
		if grouping == "tag" {
			return largestFirst(sharesOfTags(sharesOfGuests(volumes), all.Guests)), nil
		}
		return largestFirst(sharesOfGuests(volumes)), nil
	}
	return requestList(p, c, slow, "volumes of guests", read, func(shares []spaceShare) error {
		if grouping == "tag" {
			return p.table("TAG|GUESTS|DISKS|SNAPSHOTS|OTHER|TOTAL", collect(shares, func(s spaceShare) []string {
				return append([]string{s.Tag, number(s.Guests)}, s.sizeCells()...)
			}))
		}
		return p.table("GUEST|DISKS|SNAPSHOTS|OTHER|TOTAL", collect(shares, func(s spaceShare) []string {
			return append([]string{s.Guest}, s.sizeCells()...)
		}))
	})
}

func (s spaceShare) sizeCells() []string {
	return collect([]int64{s.Disks, s.Snapshots, s.Other, s.Total}, shortSize)
}

// sharesOfGuests returns the shares by the names of the guests.
func sharesOfGuests(volumes []api.Volume) map[string]spaceShare {
	shares := map[string]spaceShare{}
	for _, v := range volumes {
		if v.Guest == "" || v.Purpose == api.PurposeTemplate || v.Purpose == api.PurposeInternal {
			continue
		}
		share := shares[v.Guest]
		share.Guest = v.Guest
		share.Guests = 1
		share.Total += v.Size
		switch v.Purpose {
		case api.PurposeDisk:
			share.Disks += v.Size
		case api.PurposeSnapshot:
			share.Snapshots += v.Size
		default:
			share.Other += v.Size
		}
		shares[v.Guest] = share
	}
	return shares
}

// sharesOfTags returns the shares by tag. The empty tag stands for the guests without any.
func sharesOfTags(ofGuests map[string]spaceShare, guests []api.ClusterGuest) map[string]spaceShare {
	tagsOf := map[string][]string{}
	for _, g := range guests {
		tagsOf[g.Name] = g.Tags
	}
	shares := map[string]spaceShare{}
	for name, own := range ofGuests {
		tags := tagsOf[name]
		if len(tags) == 0 {
			tags = []string{""}
		}
		for _, tag := range tags {
			share := shares[tag]
			share.Tag = tag
			share.Guests++
			share.Disks += own.Disks
			share.Snapshots += own.Snapshots
			share.Other += own.Other
			share.Total += own.Total
			shares[tag] = share
		}
	}
	return shares
}

func largestFirst(shares map[string]spaceShare) []spaceShare {
	return slices.SortedFunc(maps.Values(shares), func(a, b spaceShare) int {
		return cmp.Or(cmp.Compare(b.Total, a.Total), cmp.Compare(a.Guest, b.Guest), cmp.Compare(a.Tag, b.Tag))
	})
}
