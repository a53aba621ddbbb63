package handoff

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
)

// notifyPeer sends the other host of a migration a best-effort hint to reconcile.
func (hs *History) notifyPeer(uuid string, grant model.Grant) {
	if !hs.Remote.Configured() || grant.Peer == "" {
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(hs.Branch(context.Background(), "tells "+grant.Peer+" of "+uuid), 10*time.Second)
		defer cancel()
		if err := api.CallNotice.Send(ctx, hs.Remote, grant.Peer, api.PeerNotice{UUID: uuid}); err != nil {
			hs.Log.Debug("cannot notify a peer", "peer", grant.Peer, "err", err)
		}
	}()
}

// NotifyEnded notifies the peers of ended holds, once per grant.
func (hs *History) NotifyEnded(ended []model.Hold, notified map[model.Grant]bool) {
	for _, h := range ended {
		if !notified[h.Grant] {
			notified[h.Grant] = true
			hs.notifyPeer(h.Owner, h.Grant)
		}
	}
}
