package handoff

import (
	"context"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/model"
)

// notifyPeer tells the other end of a migration that something has ended here. It is a
// hint: nothing depends on it.
func (hs *History) notifyPeer(uuid string, grant model.Grant) {
	if !hs.Remote.Configured() || grant.Peer == "" {
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(hs.Branch(context.Background(), "tells "+grant.Peer+" of "+uuid), 10*time.Second)
		defer cancel()
		var none struct{}
		if err := hs.Remote.Call(ctx, grant.Peer, api.RoutePeerNotice, api.PeerNotice{UUID: uuid}, &none); err != nil {
			hs.Log.Debug("cannot notify a peer", "peer", grant.Peer, "err", err)
		}
	}()
}

// NotifyEnded tells the other ends of migrations whose holds have ended here, each once.
func (hs *History) NotifyEnded(ended []model.Hold, told map[model.Grant]bool) {
	for _, h := range ended {
		if !told[h.Grant] {
			told[h.Grant] = true
			hs.notifyPeer(h.Owner, h.Grant)
		}
	}
}
