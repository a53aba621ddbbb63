package crash

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestEndReason(t *testing.T) {
	const start, end = "2020-01-01 12:00:00.000+0000: starting up libvirt", "2020-01-01 12:00:05.250+0000: shutting down, reason="
	assert.Equal(t, "saved", endReason([]string{start, end + "saved", "qemu: terminating", end + "failed"}))
	assert.Equal(t, "failed", endReason([]string{start, end + "saved", start, end + "failed"}))
	assert.Empty(t, endReason([]string{end + "saved", start}))
}

func TestForeignSignal(t *testing.T) {
	const (
		start    = "2026-12-30 10:00:00.000+0000: starting up libvirt version: 11.3.0"
		shutdown = "2026-12-30 10:05:00.000+0000: shutting down, reason=shutdown"
		destroy  = "2026-12-30 10:05:00.000+0000: shutting down, reason=destroyed"
		signal   = "2026-12-30T10:05:00.000000Z qemu-system-x86_64: terminating on signal 15 from pid "
	)
	for name, tt := range map[string]struct {
		log  []string
		want string
	}{
		"another program":     {[]string{start, signal + "9 (earlyoom)", shutdown}, "signal 15 from process 9 (earlyoom)"},
		"libvirt, confined":   {[]string{start, signal + "7 (<unknown process>)", shutdown}, ""},
		"an earlier libvirtd": {[]string{start, signal + "6 (/usr/sbin/libvirtd)", shutdown}, ""},
		"destroyed meanwhile": {[]string{start, signal + "9 (bash)", destroy}, ""},
		"an earlier run":      {[]string{start, signal + "9 (bash)", shutdown, start, shutdown}, ""},
	} {
		assert.Equal(t, tt.want, foreignSignal(tt.log, 7), name)
	}
}
