package daemon

import (
	"context"
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/libvirt/running"
)

// loadedHost has a guest that writes at its limit, and one that hangs.
type loadedHost struct {
	scrapedLoad
	began    time.Time
	samples  atomic.Int32
	isSlow   atomic.Bool
	migrated bool
}

func (h *loadedHost) sample(context.Context) (map[string]api.LoadCounters, error) {
	h.samples.Add(1)
	if h.isSlow.Load() {
		time.Sleep(3 * time.Second)
	}
	n := time.Since(h.began).Milliseconds() / 10
	return map[string]api.LoadCounters{
		"1": {
			Epoch: "7", Name: "db", Time: time.Now(), CPUs: 2, CPU: new(int64(1500)), CPUWait: new(int64(250)), Memory: new(int64(4096)),
			Disks:      map[string]api.DiskCounters{"vda": {Write: api.RequestCounters{Requests: n, Bytes: 512, Time: 2e6}}},
			Interfaces: map[string]api.Traffic{"m": {In: 3, Out: -1}},
			Limits:     map[string]api.LimitCounter{"requests": {Resource: api.LimitedDisk, Rate: 100, Used: n}},
		},
		"2": {Epoch: "8", Name: "hung", Problem: "it hangs"},
	}, nil
}

func (h *loadedHost) observe() (running.Snapshot, error) {
	if h.migrated {
		return running.Snapshot{}, nil
	}
	return running.Snapshot{ByUUID: map[string]running.Guest{"1": {State: "running", ID: 7}}}, nil
}

func (h *loadedHost) metrics(t *testing.T) string {
	t.Helper()
	s := scrape{prometheus.NewRegistry()}
	s.guests(h.read(t.Context(), h.sample, h.observe))
	var text strings.Builder
	require.NoError(t, writeText(&text, s))
	return text.String()
}

func TestGuestMetrics(t *testing.T) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	doc, err := os.ReadFile("../../packaging/grafana/virtlvm-guests.json")
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(doc, &dashboard))
	require.NotEmpty(t, dashboard.Panels)

	synctest.Test(t, func(t *testing.T) {
		h := &loadedHost{began: time.Now()}
		h.metrics(t)
		time.Sleep(time.Minute)
		assert.EqualValues(t, 1, h.samples.Load(), "nobody has asked since")
		text := h.metrics(t)
		for _, want := range []string{
			`cpu_seconds_total{guest="db"} 1.5`, `cpu_wait_seconds_total{guest="db"} 0.25`, `memory_resident_bytes{guest="db"} 4096`,
			`disk_requests_total{direction="write",disk="vda",guest="db"} 6000`,
			`disk_request_seconds_total{direction="write",disk="vda",guest="db"} 2`,
			`network_bytes_total{direction="send",guest="db",mac="m"} 0`,
			`limited{guest="db",resource="disk"} 1`, `load_complete{guest="db"} 1`, `load_complete{guest="hung"} 0`,
		} {
			assert.Contains(t, text, "virtlvm_guest_"+want+"\n")
		}
		assert.Equal(t, 1, strings.Count(text, `"hung"`), "an unknown counter is absent")
		assert.Equal(t, text, h.metrics(t), "a second reader sees the same limits")

		for _, panel := range dashboard.Panels {
			for _, name := range regexp.MustCompile(`virtlvm_\w+`).FindAllString(panel.Targets[0].Expr, -1) {
				assert.Contains(t, text, "\n"+name+"{", "the dashboard uses it")
			}
		}
	})
}

func TestASlowLibvirtDoesNotDelayTheMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &loadedHost{began: time.Now()}
		h.metrics(t)
		h.isSlow.Store(true)
		assert.Contains(t, h.metrics(t), `virtlvm_guest_cpus{guest="db"} 2`, "from the previous sample")
		assert.Equal(t, scrapePatience, time.Since(h.began))

		h.migrated = true
		assert.Empty(t, h.metrics(t))
		assert.EqualValues(t, 2, h.samples.Load(), "one sample at a time")

		h.migrated = false
		time.Sleep(2 * maxSampleAge)
		assert.Empty(t, h.metrics(t))
		time.Sleep(time.Minute) // the last sample ends
	})
}
