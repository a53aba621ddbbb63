package server

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

type knowsB struct{ Notifier }

func (knowsB) Knows(host string) bool { return host == "kvm-b" }

func TestOnlyAlarmsAndDiagnosesOfAKnownHostNeedNoLockspace(t *testing.T) {
	s := New(Options{Notifier: knowsB{}, PeerAllowed: func(context.Context, string) error { return errors.New("no lockspace") }})
	may := func(host, route string, uid uint32) bool {
		ctx := context.WithValue(t.Context(), callerKey{}, caller{known: true, uid: uid, peer: &peerConn{name: host}})
		return s.may((&http.Request{Pattern: "POST " + route}).WithContext(ctx), AccessPeer) == nil
	}
	assert.True(t, may("kvm-b", "/v1/peer/alarms", 0))
	assert.False(t, may("kvm-b", "/v1/peer/alarms", 54321))
	assert.False(t, may("kvm-c", "/v1/peer/alarms", 0))
	for _, route := range []string{api.RoutePeerMetadata, api.CallReport.Path} {
		assert.True(t, may("kvm-b", route, 0), route)
		assert.False(t, may("kvm-c", route, 0), route)
	}
	assert.False(t, may("kvm-b", api.CallHello.Path, 0))
}
