package hosts

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/command"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

func TestADrainByRestartGivesUpARefusedStart(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		f.Must(api.KindHADisable, api.HAArgs{Guest: "db"})
		kinds := f.Hosts[2].Node().Commands().Kinds
		refusing := &refusedKind{Kind: kinds[api.KindGuestStart]}
		kinds[api.KindGuestStart] = refusing

		c := f.SubmitOnLast(api.KindHostEvacuate, api.EvacuateHostArgs{Host: "kvm-a"})
		assert.Contains(t, c.Error, "db (it is stopped: no host is fit)")
		assert.Greater(t, refusing.requests.Load(), int32(2), "the cause may pass")
		assert.Less(t, refusing.requests.Load(), int32(20))
	})
}

// refusedKind is a command type that finds no executor.
type refusedKind struct {
	command.Kind
	requests atomic.Int32
}

func (k *refusedKind) Place(context.Context, json.RawMessage) (string, error) {
	k.requests.Add(1)
	return "", api.NewError(api.KindUnsupported, "no host is fit")
}
