package step

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"virtlvm/internal/base/wait"

	"github.com/stretchr/testify/assert"
)

// fakeDevice records its calls and the offsets that the step prints, in MiB.
type fakeDevice struct {
	events     []string
	fail, stop string // the calls that fail and that receive a signal
	cancel     func()
	latency    time.Duration
}

func (d *fakeDevice) record(format string, args ...any) error {
	event := fmt.Sprintf(format, args...)
	d.events = append(d.events, event)
	switch event {
	case d.fail:
		return errInjected
	case d.stop:
		d.cancel()
	}
	return nil
}

func (d *fakeDevice) Verify(path, uuid string) error   { return d.record("%s %s", path, uuid) }
func (d *fakeDevice) Open(_, _ string) (Device, error) { return d, nil }
func (d *fakeDevice) Discard(at, n int64) error        { return d.record("discard:%d+%d", at/mib, n/mib) }
func (d *fakeDevice) Sync() error                      { return d.record("sync") }
func (d *fakeDevice) Close() error                     { return nil }

func (d *fakeDevice) Zero(at, n int64) error {
	time.Sleep(d.latency)
	return d.record("%d+%d", at/mib, n/mib)
}

func (d *fakeDevice) Write(line []byte) (int, error) {
	return len(line), d.record("=%d", LastOffset(string(line), 1<<60)/mib)
}

func TestZero(t *testing.T) {
	for name, tt := range map[string]struct {
		from, size, throttle int64
		discard              bool
		dev                  fakeDevice
		code                 int
		seconds              float64
		want                 string
	}{
		"chunks grow to the limit":   {size: 20000, want: "0+256 256+2048 2304+8192 10496+8192 18688+1312 sync =20000"},
		"chunks shrink to the limit": {size: 512, dev: fakeDevice{latency: 3 * time.Second}, seconds: 12, want: "0+256 sync =256 256+128 sync =384 384+64 sync =448 448+64 sync =512"},
		"resume and discard":         {from: 3, size: 5, discard: true, want: "3+2 sync =5 discard:0+5"},
		"only the discard remains":   {from: 5, size: 5, discard: true, want: "discard:0+5"},
		"offset beyond the end":      {from: 6, size: 5, discard: true, code: 1},
		"low throttle":               {size: 2, throttle: 1, seconds: 2, want: "0+1 sync =1 1+1 sync =2"},
		"high throttle":              {size: 768, throttle: 512, seconds: 1.5, want: "0+256 256+256 sync =512 512+256 sync =768"},
		"huge throttle":              {size: 1, throttle: 1 << 62, want: "0+1 sync =1"},
		"write error":                {size: 300, discard: true, dev: fakeDevice{fail: "256+44"}, code: 1, want: "0+256 256+44 sync =256"},
		"sync error":                 {size: 5, discard: true, dev: fakeDevice{fail: "sync"}, code: 1, want: "0+5 sync"},
		"discard error":              {size: 5, discard: true, dev: fakeDevice{fail: "discard:0+5"}, code: 1, want: "0+5 sync =5 discard:0+5"},
		"signal":                     {size: 300, dev: fakeDevice{stop: "0+256"}, code: 143, want: "0+256 sync =256"},
		"signal before the discard":  {size: 5, discard: true, dev: fakeDevice{stop: "0+5"}, code: 143, want: "0+5 sync =5"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			tt.dev.cancel = cancel
			var stderr strings.Builder
			h, start := Host{Devices: &tt.dev, Sleep: wait.Sleep, Stdout: &tt.dev, Stderr: &stderr}, time.Now()
			assert.Equal(t, tt.code, h.Run(ctx, ZeroSteps("dev", "U", tt.from*mib, tt.size*mib, tt.throttle, tt.discard)[0].Argv[2:]), name)
			assert.Equal(t, tt.want, strings.Join(tt.dev.events, " "), name)
			assert.Equal(t, tt.code == 1, stderr.Len() > 0, name)
			assert.InDelta(t, tt.seconds, time.Since(start).Seconds(), 0.001, name)
		})
	}
}

func TestLastOffset(t *testing.T) {
	for out, want := range map[string]int64{
		"": 0, "4096": 0, "4096\n": 4096, "4096\n8192\n": 8192, "4096\n81": 4096, "4096\n\x00\x00\n": 0, "99999999\n": 0, "-1\n": 0,
	} {
		assert.Equal(t, want, LastOffset(out, 10000), fmt.Sprintf("%q", out))
	}
}
