package cluster

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/test/cluster/suite"
)

// addDeaf adds a protected guest on kvm-a that ignores the request to shut down.
func (f *fleet) addDeaf() {
	f.volume("vg_san", "deaf", 4<<20)
	doc := bytes.Replace(XML("deaf", UUID(11), Disk{Path: "deaf"}), []byte("</os>"), []byte("</os><features><acpi/></features>"), 1)
	f.defineOn(f.a, doc)
	f.c.Watch(Guest{Name: "deaf", UUID: UUID(11)})
	require.NoError(f.t, f.a.Virt.Start(ctx, "deaf"))
	f.must(api.KindGuestRegister, api.RegisterArgs{Guest: "deaf"})
	f.must(api.KindHAEnable, api.HAArgs{Guest: "deaf"})
}

func TestARequestedStopStaysAStop(t *testing.T) {
	suite.Sweep(t)
	ends := map[string]func(*fleet){
		"power cut": func(f *fleet) { f.cut(f.a) },
		"crash":     func(f *fleet) { require.NoError(f.t, f.a.Virt.Crash(ctx, "deaf")) },
		"reboot of the host": func(f *fleet) {
			f.a.goingDown.Store(true)
			require.NoError(f.t, f.a.Virt.Shutdown(ctx, "deaf"))
			f.cut(f.a)
		},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withFleet(t, func(t *testing.T, f *fleet) {
				f.addDeaf()
				f.submitOn(f.hosts[1], api.KindGuestStop, api.StopArgs{Guest: "deaf"})
				time.Sleep(10 * time.Second)
				end(f)
				f.awaitRunning(len(f.policies))
				time.Sleep(2 * time.Minute)
				assert.NotContains(t, f.places(), "deaf")
			})
		})
	}
}

func TestAGuestThatIgnoresItsStopIsProtectedAgain(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.addDeaf()
		assert.Contains(t, f.submit(api.KindGuestStop, api.StopArgs{Guest: "deaf", Timeout: 20}).Error, "did not shut down")
		f.cut(f.a)
		assert.Contains(t, f.awaitRunning(len(f.policies)+1), "deaf")
	})
}

func TestAStopThatTimesOutLeavesAnotherInForce(t *testing.T) {
	suite.Sweep(t)
	withFleet(t, func(t *testing.T, f *fleet) {
		f.addDeaf()
		f.submitOn(f.a, api.KindGuestStop, api.StopArgs{Guest: "deaf", Timeout: 600})
		assert.Contains(t, f.submit(api.KindGuestStop, api.StopArgs{Guest: "deaf", Timeout: 20}).Error, "did not shut down")
		require.NoError(t, f.a.Virt.Crash(ctx, "deaf"))
		time.Sleep(2 * time.Minute)
		assert.NotContains(t, f.places(), "deaf")
	})
}
