package admin

import (
	"encoding/json"
	"slices"
	"strings"

	"virtlvm/internal/api"
)

const secret = "adm-secret"

func alarmActions() map[string]action {
	return map[string]action{
		"alarm.list":    {1, (*administrator).listAlarms},
		"alarm.silence": {1, (*administrator).silenceAlarm},
		"log":           {1, (*administrator).readLog},
		"audit":         {1, (*administrator).readAudit},
		"notify.set":    {1, (*administrator).setTarget},
	}
}

// request calls a route that must succeed, and whose answer must not contain the secret.
func request[A any](a *administrator, host, route string, body any) (answer A) {
	var raw json.RawMessage
	if err := a.driver.Request(host, route, body, &raw); err != nil {
		violated("%s fails on %s: %v", route, host, err)
	}
	a.Logf("    %s: %s: %s", host, route, raw)
	if strings.Contains(string(raw), secret) {
		violated("%s on %s reveals a secret", route, host)
	}
	must(json.Unmarshal(raw, &answer))
	return answer
}

// replicate makes a change on one host, and checks the number of entries that each live host then lists.
func (a *administrator) replicate(route string, body any, listing string, want int) {
	stored := request[api.Replication](a, a.anyHost(), route, body)
	for _, host := range a.liveHosts() {
		if n := len(request[[]any](a, host, listing, nil)); n != want || !slices.Contains(stored.Hosts, host) {
			violated("%s has not reached %s, which lists %d entries", route, host, n)
		}
	}
	if slices.Contains(stored.Hosts, a.failed) {
		violated("%s claims to have reached the failed host %s", route, a.failed)
	}
}

func (a *administrator) listAlarms() {
	seen := map[string]bool{}
	for _, alarm := range request[[]api.Alarm](a, a.anyHost(), api.RouteAlarms, nil) {
		if alarm.Key == "" || seen[alarm.Key] {
			violated("an alarm has no key of its own: %+v", alarm)
		}
		seen[alarm.Key] = true
	}
	if a.failed != "" && !seen["host/"+a.failed] {
		violated("the failed host %s raises no alarm", a.failed)
	}
	a.tally.count("alarm.list", true)
}

func (a *administrator) silenceAlarm() {
	key := "host/" + pick(a, a.Hosts)
	a.replicate(api.RouteSilence, api.SilenceRequest{Key: key, Seconds: 3600}, api.RouteSilences, 1)
	for _, alarm := range request[[]api.Alarm](a, a.anyHost(), api.RouteAlarms, nil) {
		if alarm.SilencedUntil.IsZero() == (alarm.Key == key) {
			violated("only %s should be silenced: %+v", key, alarm)
		}
	}
	a.replicate(api.RouteUnsilence, api.UnsilenceRequest{Key: key}, api.RouteSilences, 0)
	a.tally.count("alarm.silence", true)
}

// setTarget sets, tests and deletes a target. Nothing listens at its address.
func (a *administrator) setTarget() {
	target := api.NotifySetRequest{Name: Prefix, Webhook: &api.WebhookSettings{URL: "http://127.0.0.1:9/" + secret}}
	target.Webhook.Format = pick(a, []string{"", api.FormatSlack, api.FormatDiscord, api.FormatNtfy})
	if a.chance(30) {
		target.Webhook.Proxy = "http://a:" + secret + "@127.0.0.1:9"
	}
	if a.chance(50) {
		target.Webhook, target.Mail = nil, &api.MailSettings{Server: "127.0.0.1:9", From: "a@localhost", To: []string{"b@localhost"}, User: "a", Password: secret}
	}
	a.replicate(api.RouteNotifySet, target, api.RouteNotify, 1)
	if results := request[[]api.NotifyTest](a, a.anyHost(), api.RouteNotifyTest, api.NotifyNameRequest{Name: Prefix}); len(results) != len(a.Hosts) {
		violated("notify test has not reported on all hosts: %v", results)
	}
	a.replicate(api.RouteNotifyDelete, api.NotifyNameRequest{Name: Prefix}, api.RouteNotify, 0)
	a.tally.count("notify.set", true)
}

// readAudit checks that the audit log says which host it lacks. request checks that it has no secret of a target.
func (a *administrator) readAudit() {
	log := request[api.AuditLog](a, a.anyHost(), api.RouteAudit, nil)
	if a.failed != "" && !slices.ContainsFunc(log.Missed, func(m api.MissedHost) bool { return m.Host == a.failed }) {
		violated("the audit log does not report that it lacks the failed host %s", a.failed)
	}
	for i, e := range log.Entries {
		if e.Command == "" || e.Result == "" || i > 0 && e.Time.After(log.Entries[i-1].Time) {
			violated("an entry of the audit log is incomplete or out of order: %+v", e)
		}
	}
	a.tally.count("audit", true)
}

// readLog checks that the log says whose entries may be missing, and that the hosts which are up have the same entries.
func (a *administrator) readLog() {
	log := request[api.Log](a, a.anyHost(), api.RouteLog, nil)
	if a.failed != "" && !slices.ContainsFunc(log.Gaps, func(gap api.LogGap) bool { return gap.Host == a.failed }) {
		violated("the log does not report that it may lack entries of the failed host %s", a.failed)
	}
	other := request[api.Log](a, a.anyHost(), api.RouteLog, nil)
	for _, e := range log.Entries {
		if e.ID == "" || e.Type == "" || e.Host == "" {
			violated("an entry of the log is incomplete: %+v", e)
		}
		if !other.More && !slices.ContainsFunc(other.Entries, func(copied api.LogEntry) bool { return copied.ID == e.ID }) {
			violated("an entry of the log is missing on another host: %+v", e)
		}
	}
	a.tally.count("log", true)
}
