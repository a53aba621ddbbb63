package clusterlog

import (
	"cmp"
	"context"
	"database/sql"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// Prefixes of the keys by which entries are indexed.
const (
	keyGuest    = "g:" // a name
	keyUUID     = "i:"
	keyUser     = "u:"
	keyHost     = "h:"
	keyType     = "t:" // of an event
	keyIncident = "s:" // the host in whose status it is, or "" for all
	keyRunning  = "r:" // the host that has yet to store the result
)

func keysOf(e api.LogEntry) []string {
	keys := prefixed(keyHost, append([]string{e.Host}, e.Hosts...))
	keys = append(keys, prefixed(keyGuest, e.Guests)...)
	keys = append(keys, prefixed(keyUUID, slices.Collect(maps.Values(e.UUIDs)))...)
	keys = append(keys, prefixed(keyUser, usersOf(e))...)
	if e.Result == api.AuditRunning {
		keys = append(keys, keyRunning+e.Host)
	}
	if !e.Event {
		return keys
	}

	keys = append(keys, keyType+e.Type)
	isRoutine := slices.Contains([]string{api.LogGuestStarted, api.LogGuestStopped, GuestMigrated}, e.Type)
	switch kind := kindOf(e); {
	case kind == "alarm", isRoutine: // the status has the alarms themselves
	case kind == api.EventHost && e.Type != kind:
		keys = append(keys, keyIncident)
	default:
		keys = append(keys, prefixed(keyIncident, append([]string{e.Host}, e.Hosts...))...)
	}
	return keys
}

func prefixed(prefix string, names []string) (keys []string) {
	for _, name := range names {
		keys = append(keys, prefix+name)
	}
	return keys
}

// usersOf returns the local user of an entry, and the one that a remote client has stated.
func usersOf(e api.LogEntry) (users []string) {
	if e.User != "" {
		users = append(users, e.User)
	}
	stated, _, _ := strings.Cut(e.Origin, " ")
	if i := strings.LastIndex(stated, "@"); i > 0 {
		users = append(users, stated[:i])
	}
	return users
}

// kindOf returns the api.Incident.Kind of an event.
func kindOf(e api.LogEntry) string {
	kind, _, _ := strings.Cut(e.Type, ".")
	return kind
}

// selection is a query of the store.
type selection struct {
	api.LogFilter
	// uuid is that of the guest which now has the name in the filter. Its entries under an earlier name match too.
	uuid  string
	types []string
	// onlyAudit omits the events, and recorder the entries of other hosts.
	onlyAudit bool
	recorder  string
	scope     *Scope
	// keys, if set, are the index to read.
	keys []string
}

// index returns the keys under which all matching entries are, or nil.
func (s selection) index() []string {
	switch {
	case s.keys != nil:
		return s.keys
	case s.Guest != "" && s.uuid != "":
		return []string{keyGuest + s.Guest, keyUUID + s.uuid}
	case s.Guest != "":
		return []string{keyGuest + s.Guest, keyUUID + s.Guest}
	case s.scope != nil:
		return append([]string{keyUUID}, prefixed(keyUUID, s.scope.UUIDs)...) // never nil
	case s.User != "":
		return []string{keyUser + s.User}
	case len(s.types) > 0:
		return prefixed(keyType, s.types)
	case s.On != "" || s.recorder != "":
		return []string{keyHost + cmp.Or(s.On, s.recorder)}
	}
	return nil
}

// show returns what is shown of an entry, if it matches. A delegate's filter sees only that.
func (s selection) show(e api.LogEntry) (_ api.LogEntry, matches bool) {
	if s.scope != nil {
		e = s.scope.reduce(e)
	}
	uuids := slices.Collect(maps.Values(e.UUIDs))
	isOfGuest := slices.Contains(e.Guests, s.Guest) || slices.Contains(uuids, cmp.Or(s.uuid, s.Guest))
	switch {
	case e.ID == "", e.Result == Withdrawn:
	case s.scope != nil && len(e.Guests) == 0:
	case s.onlyAudit && e.Event:
	case s.recorder != "" && e.Host != s.recorder:
	case len(s.types) > 0 && !slices.Contains(s.types, e.Type):
	case s.Guest != "" && !isOfGuest:
	case s.User != "" && !slices.Contains(usersOf(e), s.User):
	case s.On != "" && !e.Concerns(s.On):
	default:
		return e, hasWords(e, s.Text)
	}
	return api.LogEntry{}, false
}

func hasWords(e api.LogEntry, words string) bool {
	if words == "" {
		return true
	}
	fields := slices.Concat([]string{e.Type, e.Host, e.Object, e.Detail, e.User, e.Origin, e.Result}, e.Hosts, e.Guests)
	text := strings.ToLower(strings.Join(fields, "\n"))
	return !slices.ContainsFunc(strings.Fields(strings.ToLower(words)), func(word string) bool { return !strings.Contains(text, word) })
}

// verbatim matches the parts of a word that JSON does not escape, and whose case LIKE ignores.
var verbatim = regexp.MustCompile(`[A-Za-z0-9._/-]+`)

// statement returns the query for the entries under one key, or for all if that is "". With After, they are in the order of their
// arrival, and otherwise newest first. show has the last word about each.
func (s selection) statement(key string) (query string, args []any) {
	const maxPatterns = 8
	tables, order, times := `entries`, `entries.time DESC, entries.arrival DESC`, `entries.time`
	var terms []string
	switch {
	case s.After != 0:
		order, times = `entries.arrival`, `+entries.time` // the sign keeps SQLite from that index
		terms = append(terms, `entries.arrival > ?`)
		args = append(args, s.After)
	case key != "":
		tables, order, times = `keys CROSS JOIN entries USING (arrival)`, `keys.time DESC, keys.arrival DESC`, `keys.time`
		terms = append(terms, `key = ?`)
		args = append(args, key)
	}

	terms = append(terms, times+` BETWEEN ? AND ?`)
	args = append(args, nanos(s.Since, math.MinInt64), nanos(s.Until, math.MaxInt64))
	for _, part := range verbatim.FindAllString(s.Text, maxPatterns) {
		terms = append(terms, `body LIKE ?`)
		args = append(args, "%"+part+"%")
	}
	return `SELECT ` + recordColumns + ` FROM ` + tables + ` WHERE ` + strings.Join(terms, ` AND `) + ` ORDER BY ` + order, args
}

// nanos returns a time as it is stored, or unset for the zero time. Sub saturates, which UnixNano does not.
func nanos(t time.Time, unset int64) int64 {
	if t.IsZero() {
		return unset
	}
	return int64(t.Sub(time.Unix(0, 0)))
}

// find answers a query from this copy. The result has no gaps.
func (s *store) find(ctx context.Context, q selection) (api.Log, error) {
	var cursor int64
	var found []record
	err := s.read(func(tx transaction) (err error) {
		if err := tx.row(`SELECT coalesce(max(arrival), 1) FROM entries`).Scan(&cursor); err != nil {
			return err
		}
		found, err = tx.find(ctx, q)
		return err
	})
	if err != nil {
		return api.Log{}, err
	}

	result := api.Log{Entries: []api.LogEntry{}, Cursor: max(cursor, q.After), More: len(found) > q.Limit}
	found = found[:min(len(found), q.Limit)]
	if q.After != 0 && result.More {
		result.Cursor = q.After
		for _, r := range found {
			result.Cursor = r.arrival
		}
	}
	slices.SortFunc(found, newestFirst)
	for _, r := range inOrderOfHosts(found) {
		result.Entries = append(result.Entries, r.entry)
	}
	return result, nil
}

func newestFirst(a, b record) int {
	return cmp.Or(b.entry.Time.Compare(a.entry.Time), cmp.Compare(b.arrival, a.arrival))
}

// find returns one record more than the limit, if there are as many, in the order of selection.statement.
func (t transaction) find(ctx context.Context, q selection) (all []record, _ error) {
	keys := q.index()
	if keys == nil || q.After != 0 {
		return t.findUnder(ctx, q, "")
	}
	for _, key := range keys {
		found, err := t.findUnder(ctx, q, key)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
		slices.SortFunc(all, newestFirst)
		all = slices.CompactFunc(all, func(a, b record) bool { return a.arrival == b.arrival })
		if len(all) > q.Limit { // the next key matters only for what is newer
			all = all[:q.Limit+1]
			q.Since = all[q.Limit].entry.Time
		}
	}
	return all, nil
}

func (t transaction) findUnder(ctx context.Context, q selection, key string) (found []record, _ error) {
	query, args := q.statement(key)
	err := t.each(query, args, func(rows *sql.Rows) (bool, error) {
		r, err := scanRecord(rows)
		if shown, matches := q.show(r.entry); matches {
			r.entry = shown
			found = append(found, r)
		}
		return len(found) <= q.Limit, cmp.Or(err, ctx.Err())
	})
	return found, err
}

// inOrderOfHosts lets the entries of each host take each other's places, so that they are in the order in which it has recorded them.
func inOrderOfHosts(records []record) []record {
	queues := map[string][]record{}
	for _, r := range records {
		if r.Position != 0 {
			queues[r.entry.Host] = append(queues[r.entry.Host], r)
		}
	}
	for _, queue := range queues {
		slices.SortFunc(queue, func(a, b record) int { return cmp.Compare(b.Position, a.Position) })
	}
	for i, r := range records {
		if r.Position != 0 {
			records[i] = queues[r.entry.Host][0]
			queues[r.entry.Host] = queues[r.entry.Host][1:]
		}
	}
	return records
}

// Find returns the entries of this host's copy that match and have one of the types, or any. They are newest first. The Guest of the
// filter can be a UUID. Without a Guest or User, the types must be those of events.
func (l *Log) Find(f api.LogFilter, types ...string) ([]api.LogEntry, error) {
	found, err := l.store.find(context.Background(), selection{LogFilter: f, types: types})
	return found.Entries, err
}

// Unfinished returns this host's entries that have no result yet.
func (l *Log) Unfinished(ctx context.Context) ([]api.LogEntry, error) {
	l.ImportAuditFiles()
	all := api.LogFilter{AuditFilter: api.AuditFilter{Limit: math.MaxInt32}}
	found, err := l.store.find(ctx, selection{LogFilter: all, keys: []string{keyRunning + l.Host}})
	return found.Entries, err
}

// Incidents returns the recent events for the status of this host, newest first.
func (l *Log) Incidents(ctx context.Context) ([]api.Incident, error) {
	const limit, recent = 20, 7 * 24 * time.Hour
	l.flush()
	filter := api.LogFilter{AuditFilter: api.AuditFilter{Since: l.Now().Add(-recent), Limit: limit}}
	found, err := l.store.find(ctx, selection{LogFilter: filter, keys: []string{keyIncident + l.Host, keyIncident}})
	var all []api.Incident
	for _, e := range found.Entries {
		all = append(all, api.Incident{At: e.Time, Kind: kindOf(e), Subject: e.Object, Text: e.Summary()})
	}
	return all, err
}
