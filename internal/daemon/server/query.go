package server

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"virtlvm/internal/api"
)

// parameters are the query parameters of a route.
type parameters struct{ required, optional []string }

// queryParameters lists the routes that accept any. A test compares it with docs/openapi.yaml.
var queryParameters = map[string]parameters{
	"GET " + api.RouteVolumes:         {optional: []string{"vg", "purposes", "brief", "guest_uuid"}},
	"GET " + api.RouteGuests:          {optional: []string{"guest"}},
	"GET " + api.RouteGuestDirectory:  {optional: []string{"guest", "tag"}},
	"GET " + api.RouteClusterGuests:   {optional: []string{"guest", "tag"}},
	"GET " + api.RouteClusterGuest:    {required: []string{"guest"}},
	"GET " + api.RouteVolume:          {required: []string{"volume"}},
	"GET " + api.RouteHandoff:         {required: []string{"guest"}},
	"GET " + api.RouteGuestAddresses:  {required: []string{"guest"}},
	"GET " + api.RouteGuestSettings:   {required: []string{"guest"}},
	"GET " + api.RouteSnapshots:       {optional: []string{"guest"}},
	"GET " + api.RouteGuestDisk:       {required: []string{"guest", "target"}},
	"GET " + api.RouteCommands:        {optional: []string{"limit", "before", "state", "since", "submitted"}},
	"GET " + api.RouteCommand:         {optional: []string{"wait", "fresh", "host"}},
	"POST " + api.RouteCommandCancel:  {optional: []string{"host"}},
	"GET " + api.RouteClusterCommands: {optional: []string{"limit", "submitted"}},
	"GET " + api.RouteGuestResources:  {optional: []string{"guest", "tag"}},
	"GET " + api.RouteBackups:         {optional: []string{"uuid", "dir"}},
	"GET " + api.RouteBackupStatus:    {optional: []string{"guest", "proof", "require"}},
	"GET " + api.RouteEvents:          {optional: []string{"after", "limit", "follow"}},
	"GET " + api.RouteAudit:           {optional: []string{"guest", "user", "since", "until", "limit"}},
	"GET " + api.RouteLog:             {optional: []string{"guest", "on", "user", "text", "since", "until", "after", "limit"}},
	"GET " + api.RouteHostHistory:     {optional: []string{"host"}},
	"GET " + api.RouteHooks:           {optional: []string{"limit", "guest"}},
	"GET " + api.RouteLocks:           {optional: []string{"vg", "cluster"}},
	"GET " + api.RouteLock:            {required: []string{"volume"}},
	"GET " + api.RouteStale:           {optional: []string{"vg"}},
	"GET " + api.RouteWhere:           {required: []string{"volume"}, optional: []string{"op", "on"}},
	"GET " + api.RouteCheck:           {optional: []string{"cluster"}},
}

// checkQuery refuses malformed, unknown, repeated and missing query parameters.
func checkQuery(r *http.Request) error {
	if !isStrict(r) || r.Pattern == "/" {
		return nil
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return badRequest("malformed query string: %v", err)
	}
	p := queryParameters[r.Pattern]
	known := slices.Concat(p.required, p.optional)
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains(known, name) {
			return badRequest("unknown query parameter %q: %s accepts %s", name, r.Pattern, cmp.Or(strings.Join(known, ", "), "none"))
		}
		if len(query[name]) > 1 && name != "state" && name != "tag" {
			return badRequest("query parameter %q must not be repeated", name)
		}
	}
	for _, name := range p.required {
		if query.Get(name) == "" {
			return badRequest("query parameter %q is required", name)
		}
	}
	return nil
}

// number reads an optional query parameter between 0 and most.
func number(r *http.Request, name string, fallback, most int64) (int64, error) {
	query := r.URL.Query()
	if !query.Has(name) {
		return fallback, nil
	}
	return parseNumber(name, query.Get(name), most)
}

func parseNumber(name, text string, most int64) (int64, error) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > most {
		return 0, badRequest("%s=%q is not a number from 0 to %d", name, text, most)
	}
	return n, nil
}

// boolean reads an optional query parameter that defaults to false.
func boolean(r *http.Request, name string) (bool, error) {
	query := r.URL.Query()
	if !query.Has(name) {
		return false, nil
	}
	switch strings.ToLower(query.Get(name)) {
	case "true", "t", "1", "yes", "on":
		return true, nil
	case "false", "f", "0", "no", "off":
		return false, nil
	}
	return false, badRequest("%s=%q is neither true nor false", name, query.Get(name))
}

// timestamp reads an optional query parameter that defaults to the zero time.
func timestamp(r *http.Request, name string) (time.Time, error) {
	query := r.URL.Query()
	if !query.Has(name) {
		return time.Time{}, nil
	}
	t, err := time.Parse(time.RFC3339, strings.ReplaceAll(query.Get(name), " ", "+")) // the unescaped "+" of a zone arrives as a space
	if err != nil {
		return t, badRequest("%s=%q is not a time such as 2006-01-02T15:04:05Z", name, query.Get(name))
	}
	return t, nil
}
