package savedmemory

import (
	"context"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/base/view"
)

// A host that misses a LUN must not write the metadata of its VG, but can still save and resume the guests on other LUNs.
// A tag needs no lock on its volume, so it asks another host to set the marks while it holds the volumes.

var callSetMarks = api.PeerCall[marksRequest, api.None]{Path: "/v1/peer/memory-marks", MaxBody: api.MaxSmallRequest}

type marksRequest struct {
	VG      string   `json:"vg"`
	Volumes []string `json:"volumes"` // UUIDs
	Tag     string   `json:"tag"`
}

// delegateMarks is replaceMarks through another host. It reports whether this host has read the marks back.
func (g *Guard) delegateMarks(ctx context.Context, vols []model.Volume, tag string) bool {
	q := marksRequest{VG: vols[0].VG, Tag: tag}
	for _, v := range vols {
		q.Volumes = append(q.Volumes, v.ID.LV)
	}
	hosts, err := g.e.Cluster.LiveHosts(ctx, q.VG)
	tolerate.Log(ctx, "list the hosts", err) // the known ones are enough
	for _, host := range hosts {
		if host == g.e.Host {
			continue
		}
		tolerate.Log(ctx, "ask "+host+" to set the marks of saved memory", callSetMarks.Send(ctx, g.e.Remote, host, q))

		view.Refresh(ctx)
		now, err := g.requested(ctx, q)
		tolerate.Log(ctx, "read the marks of saved memory", err) // the caller reports the failure
		differs := func(v model.Volume) bool { return !slices.Equal(v.TagsWith(model.TagMemory), []string{tag}) }
		if err == nil && !slices.ContainsFunc(now, differs) {
			return true
		}
	}
	return false
}

// requested reads the volumes of a request.
func (g *Guard) requested(ctx context.Context, q marksRequest) (vols []model.Volume, _ error) {
	all, err := g.e.Catalog.Inventory(ctx, q.VG)
	if err != nil {
		return nil, err
	}
	for _, uuid := range q.Volumes {
		i := slices.IndexFunc(all, func(v model.Volume) bool { return v.ID.LV == uuid })
		if i < 0 {
			return nil, api.Errorf(api.KindNotFound, "volume group %s has no volume with the UUID %s", q.VG, uuid)
		}
		vols = append(vols, all[i])
	}
	return vols, nil
}

// PeerRoute sets marks for another host.
func (g *Guard) PeerRoute() api.PeerRoute {
	return callSetMarks.Handle(func(ctx context.Context, _ string, q marksRequest) (api.None, error) {
		if len(q.Volumes) == 0 || parseMark(q.Tag).tag() != q.Tag {
			return api.None{}, api.NewError(api.KindBadRequest, "the request lacks volumes or a valid mark")
		}
		ctx = view.New(ctx)
		vols, err := g.requested(ctx, q)
		if err != nil {
			return api.None{}, err
		}
		return api.None{}, g.replaceMarks(ctx, vols, q.Tag)
	})
}
