package hosts

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/alarm"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

const refusalOfB = "kvm-b runs virtlvm 0.5.0, but this release needs 0.6.0 or later on every host; upgrade virtlvm on kvm-b"

func TestRefusedHostHasAnAlarm(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.B.Release.Set(cluster.RefusedRelease)
	s := r.A.Node().Alarms

	all := s.Alarms(ctx)
	require.Equal(t, "host/kvm-b", alarmKeys(all))
	assert.Contains(t, all[0].Causes, alarm.HostRefused.Cause)
	assert.Regexp(t, `^kvm-b is refused.*0\.5\.0.*upgrade virtlvm on kvm-b$`, alarm.Text(all[0]))

	stored, err := s.Set(ctx, rig.WebhookTarget)
	require.NoError(t, err)
	assert.Equal(t, api.Replication{Hosts: []string{"kvm-a"}, Missed: []api.MissedHost{{Host: "kvm-b", Problem: refusalOfB}}}, stored)

	r.B.Release.Set(cluster.PreviousRelease)
	assert.Empty(t, s.Alarms(ctx))
}

// What a refused host runs and defines is unknown, and it is not down.
func TestRefusedHostCountsAsSilent(t *testing.T) {
	suite.Ordinary(t)
	r := rig.New(t)
	r.StartOn(r.B)
	r.B.Release.Set(cluster.RefusedRelease)

	r.Rejects(api.KindGuestDelete, rig.DeleteVM1, refusalOfB)
	r.Rejects(api.KindGuestStart, api.StartArgs{Guest: "vm1"}, refusalOfB)
	r.Rejects(api.KindGuestStop, api.StopArgs{Guest: "vm1"}, refusalOfB)
	require.Error(t, r.A.Virt.Start(ctx, "vm1"))
	assert.False(t, r.A.Engine().Unreachable(ctx, "kvm-b"), "it could be declared fenced")
	require.NoError(t, r.B.Virt.Destroy(ctx, "vm1"))
}
