//go:build e2e

package scenario

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/test/e2e/cluster"
)

const (
	receiverLog = "/run/receiver.log"
	// notifyLimit is the time from a change in `alarm list` to its message.
	notifyLimit = 2 * time.Minute
)

func TestHANotify(t *testing.T) { minutes.run(t, scenario{"notifications", notifications, true}) }

// notifications keeps kvm-b and its receiver up. kvm-a is the usual sender, because its name comes first.
func notifications(e *env) {
	third := e.hosts[2]
	e.startReceiver()
	defer e.must(e.b, "virtlvm notify delete mail; virtlvm notify delete hook; virtlvm backup policy delete broken; systemctl stop receiver; rm -rf /srv/broken")
	e.Log(e.must(third, "virtlvm notify set mail --mail-server kvm-b:2525 --mail-security none --mail-from kvm@example.com --mail-to ops@example.com"))
	e.Log(e.must(e.b, "echo http://kvm-b:8025/s3cr3t | virtlvm notify set hook --webhook-file -"))
	e.Log(e.must(e.a, "virtlvm notify test mail && virtlvm notify test hook"))

	// The directory is usable only on kvm-b, and the guest is defined only on kvm-a.
	e.define(disk("vm1", e.one), e.a)
	e.must(e.a, "virtlvm guest stop vm1") // an earlier scenario may have cut the power under a guest with this UUID
	e.must(e.a, "touch /srv/broken")
	e.Log(e.must(e.b, "mkdir -p /srv/broken && virtlvm backup policy set broken --dir /srv/broken --guests vm1 --schedule minutely"))
	e.announced("raised", "backup/broken")
	e.must(e.a, "rm /srv/broken && sync")
	e.must(e.b, "virtlvm backup policy delete broken")
	e.announced("cleared", "backup/broken")
	assert.Regexp(e, `webhook .*"sender":"kvm-a".*"key":"backup/broken"`, e.must(e.b, "cat "+receiverLog))

	// All I/O of kvm-c to its leases fails, as if its LUN were gone.
	require.NoError(e, e.a.Kill())
	e.must(third, "dmsetup wipe_table "+cluster.VG+"-lvmlock")
	e.announced("raised", "host/kvm-a", "storage/kvm-c")
	assert.Contains(e, e.must(e.b, "virtlvm status || true"), "kvm-a")
	_ = third.Kill() // its watchdog may have been first
	e.boot(e.a, third)
	require.NoError(e, cluster.Together(func() error { return e.a.StartLockspace(e.ctx) }, func() error { return third.StartLockspace(e.ctx) }))
	e.announced("cleared", "host/kvm-a", "storage/kvm-c")

	for _, h := range e.hosts {
		assert.Equal(e, "600", e.must(h, "stat -c %a /var/lib/virtlvm/alarms.json"))
		assert.Empty(e, e.must(h, "grep -ls s3cr3t /var/lib/virtlvm/virtlvm.db*; { journalctl -q -u virtlvmd; virtlvm notify list --json; } | grep s3cr3t || true"))
	}
	e.removeAndReadmit(third)
}

// startReceiver runs a mail and a webhook receiver on kvm-b.
func (e *env) startReceiver() {
	e.installProgram("virtlvm/test/receiver/receiver", e.b)
	e.must(e.b, "systemd-run -q --collect -u receiver -p StandardOutput=truncate:"+receiverLog+" receiver -smtp :2525 -http :8025")
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error {
		_, err := e.b.Must(e.ctx, "nc -z 127.0.0.1 8025")
		return err
	}))
}

func (e *env) alarms() (all []api.Alarm) {
	require.NoError(e, e.b.Ask(e.ctx, &all, "alarm", "list"))
	return all
}

// announced waits until alarms are raised or cleared, and checks that both targets hear of each in time.
func (e *env) announced(event string, keys ...string) {
	e.Helper()
	label := map[string]string{"raised": "(CRITICAL|WARNING)", "cleared": "CLEARED"}[event]
	listed := map[string]time.Time{}
	require.NoError(e, cluster.Eventually(e.ctx, 10*time.Minute, func() error {
		e.pause(5 * time.Second) // the hosts need the processors
		received, receivedAt := e.must(e.b, "cat "+receiverLog), time.Now()
		var alarms []api.Alarm
		if slices.ContainsFunc(keys, func(key string) bool { return listed[key].IsZero() }) {
			alarms = e.alarms()
		}
		keys = slices.DeleteFunc(keys, func(key string) bool {
			if raised := slices.ContainsFunc(alarms, func(a api.Alarm) bool { return a.Key == key }); listed[key].IsZero() && raised == (event == "raised") {
				listed[key] = receivedAt
			}
			mail := regexp.MustCompile(`(?m)^mail .*UTC ` + label + `(?:[^\\]|\\[^n])*\\nKey: ` + key + `\\n`)
			hook := regexp.MustCompile(`(?m)^webhook .*"type":"` + event + `","time":"[^"]*","alarm":\{"key":"` + key + `"`)
			if listed[key].IsZero() || !mail.MatchString(received) || !hook.MatchString(received) {
				return false
			}
			took := receivedAt.Sub(listed[key])
			e.Logf("%s %s arrived %.0f s after the change in alarm list", event, key, took.Seconds())
			assert.LessOrEqual(e, took, notifyLimit, "%s %s", event, key)
			return true
		})
		if len(keys) > 0 {
			return fmt.Errorf("%s %v has not arrived; listed since %v; received:\n%s", event, keys, listed, received)
		}
		return nil
	}))
}

// removeAndReadmit powers a host off and removes it, which leaves no alarm. It then undoes that for the next scenario.
func (e *env) removeAndReadmit(h *cluster.Host) {
	for _, other := range []*cluster.Host{e.a, e.b} {
		e.must(other, "tar -cPf /run/keys.tar /root/.ssh /etc/virtlvm")
	}
	defer func() {
		for _, other := range []*cluster.Host{e.a, e.b} {
			e.must(other, "tar -xPf /run/keys.tar")
		}
		e.must(e.b, "for tag in $(vgs --noheadings -o tags "+cluster.VG+" | grep -o '"+model.TagRemovedHost+"[^, ]*'); do vgchange -q --deltag $tag "+cluster.VG+"; done")
		e.boot(h)
		require.NoError(e, h.StartLockspace(e.ctx))
		e.awaitAlarms(func(alarms []api.Alarm) bool { return len(alarms) == 0 })
		for _, other := range e.hosts { // the next survey of the VGs shows that the tag is gone
			require.NoError(e, cluster.Eventually(e.ctx, 3*time.Minute, func() error {
				_, err := other.Must(e.ctx, "virtlvm notify test hook | grep -c sent | grep -x 3")
				return err
			}))
		}
	}()
	_, err := h.GoDown(e.ctx, "systemctl poweroff")
	require.NoError(e, err)
	e.awaitAlarms(func(alarms []api.Alarm) bool {
		return slices.ContainsFunc(alarms, func(a api.Alarm) bool { return a.Title == h.Name+" is down" })
	})
	require.NoError(e, cluster.Eventually(e.ctx, patience, func() error { // kvm-a may notice its death later
		_, err := e.b.Must(e.ctx, "virtlvm host remove "+h.Name+" --yes")
		return err
	}))
	e.awaitAlarms(func(alarms []api.Alarm) bool { return len(alarms) == 0 })
	e.Log(e.must(e.a, "virtlvm alarm list"), e.must(e.b, "grep ^mail "+receiverLog))
}

func (e *env) awaitAlarms(done func([]api.Alarm) bool) {
	e.Helper()
	require.NoError(e, cluster.Eventually(e.ctx, 5*time.Minute, func() error {
		if alarms := e.alarms(); !done(alarms) {
			e.pause(5 * time.Second)
			return fmt.Errorf("the alarms are %+v", alarms)
		}
		return nil
	}))
}
