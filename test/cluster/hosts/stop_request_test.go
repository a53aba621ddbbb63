package hosts

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster"
	"virtlvm/test/cluster/rig"
	"virtlvm/test/cluster/suite"
)

// addDeaf adds a protected guest on kvm-a that ignores the request to shut down.
func addDeaf(f *rig.Fleet) {
	f.AddVolume("vg_san", "deaf", 4<<20)
	doc := bytes.Replace(cluster.XML("deaf", cluster.UUID(11), cluster.Disk{Path: "deaf"}), []byte("</os>"),
		[]byte("</os><features><acpi/></features>"), 1)
	f.DefineOn(f.A, doc)
	f.Cluster.Watch(cluster.Guest{Name: "deaf", UUID: cluster.UUID(11)})
	require.NoError(f.T, f.A.Virt.Start(ctx, "deaf"))
	f.Must(api.KindGuestRegister, api.RegisterArgs{Guest: "deaf"})
	f.Must(api.KindHAEnable, api.HAArgs{Guest: "deaf"})
}

func TestARequestedStopStaysAStop(t *testing.T) {
	suite.Sweep(t)
	ends := map[string]func(*rig.Fleet){
		"power cut": func(f *rig.Fleet) { f.Cut(f.A) },
		"crash":     func(f *rig.Fleet) { require.NoError(f.T, f.A.Virt.Crash(ctx, "deaf")) },
		"reboot of the host": func(f *rig.Fleet) {
			f.A.GoingDown.Store(true)
			require.NoError(f.T, f.A.Virt.Shutdown(ctx, "deaf"))
			f.Cut(f.A)
		},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
				addDeaf(f)
				f.SubmitOn(f.Hosts[1], api.KindGuestStop, api.StopArgs{Guest: "deaf"})
				time.Sleep(10 * time.Second)
				end(f)
				f.AwaitRunning(len(f.Policies))
				time.Sleep(2 * time.Minute)
				assert.NotContains(t, f.Places(), "deaf")
			})
		})
	}
}

func TestAGuestThatIgnoresItsStopIsProtectedAgain(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		addDeaf(f)
		assert.Contains(t, f.SubmitOnLast(api.KindGuestStop, api.StopArgs{Guest: "deaf", Timeout: 20}).Error, "did not shut down")
		f.Cut(f.A)
		assert.Contains(t, f.AwaitRunning(len(f.Policies)+1), "deaf")
	})
}

func TestAStopThatTimesOutLeavesAnotherInForce(t *testing.T) {
	suite.Sweep(t)
	rig.WithFleet(t, func(t *testing.T, f *rig.Fleet) {
		addDeaf(f)
		f.SubmitOn(f.A, api.KindGuestStop, api.StopArgs{Guest: "deaf", Timeout: 600})
		assert.Contains(t, f.SubmitOnLast(api.KindGuestStop, api.StopArgs{Guest: "deaf", Timeout: 20}).Error, "did not shut down")
		require.NoError(t, f.A.Virt.Crash(ctx, "deaf"))
		time.Sleep(2 * time.Minute)
		assert.NotContains(t, f.Places(), "deaf")
	})
}
