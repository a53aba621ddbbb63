package settings

import (
	"context"
	"maps"
	"time"

	"virtlvm/internal/api"
	"virtlvm/internal/base/view"
	"virtlvm/internal/config"
	"virtlvm/internal/peer/hosts"
)

// askTimeout is how long another host has for its Report.
const askTimeout = 10 * time.Second

// Query asks another host for its Report.
type Query struct {
	Read bool `json:"read,omitempty"` // the record has changed, so read it first
}

// Report is what a host has of the settings.
type Report struct {
	File     config.Values `json:"file,omitempty"`      // what its virtlvm.toml sets
	RecordIn []string      `json:"record_in,omitempty"` // the VGs in which it has last listed a record of the cluster
	// IsOlder means that the host has release 0.6.0, which applies only its own file, and reports nothing.
	IsOlder bool `json:"-"`
}

var call = api.PeerCall[Query, Report]{
	Path: "/v1/peer/settings", Feature: api.FeatureHostFailures, MaxBody: api.MaxSmallRequest,
}.Or(func(context.Context, string) (Report, error) { return Report{IsOlder: true}, nil })

// PeerRoute answers the queries of the other hosts.
func (k *Keeper) PeerRoute() api.PeerRoute { return call.Handle(k.report) }

func (k *Keeper) report(ctx context.Context, _ string, q Query) (Report, error) {
	if q.Read {
		if _, err := k.Read(view.New(ctx)); err != nil {
			return Report{}, err
		}
	}
	report := Report{File: k.File().Set}
	for _, v := range k.Listed() {
		report.RecordIn = append(report.RecordIn, v.VG)
	}
	return report, nil
}

// Ask sends a query to the other hosts.
func (k *Keeper) Ask(ctx context.Context, q Query) (hosts.Answers[Report], hosts.Missing) {
	return hosts.Ask(ctx, k.Others(ctx).Within(askTimeout), k.Peers, call, nil, q)
}

// Survey compares the settings of all hosts.
type Survey struct {
	// ClusterSettings has the present files of the hosts that have answered, and the stored values of the others.
	api.ClusterSettings
	// Hosts are all whose files are known, Older have release 0.6.0, and the record lacks the present values of Unstored.
	Hosts, Older, Unstored []string
	// HasPlace is false in a cluster that cannot have a record, where each host applies its own file.
	HasPlace bool
}

// Survey reads the record, and asks the other hosts.
func (k *Keeper) Survey(ctx context.Context) Survey {
	doc, err := k.Read(ctx)
	if err != nil {
		return Survey{ClusterSettings: api.ClusterSettings{Unread: api.OneLine(err.Error())}}
	}
	vgs, err := k.OpenVGs(ctx)
	survey := Survey{HasPlace: err != nil || len(vgs) > 0}

	reports, missing := k.Ask(ctx, Query{})
	missing.Log(ctx, "compare the settings of the hosts") // their stored values count
	reports = append(reports, hosts.Answer[Report]{Host: k.Host, Value: Report{File: k.File().Set}})
	present := doc.Clone()
	for _, report := range reports {
		if report.Value.IsOlder {
			survey.Older = append(survey.Older, report.Host)
			continue
		}
		survey.Hosts = append(survey.Hosts, report.Host)
		if !maps.Equal(doc.Hosts[report.Host], report.Value.File) {
			survey.Unstored = append(survey.Unstored, report.Host)
		}
		present.setHost(report.Host, report.Value.File)
	}
	survey.ClusterSettings = k.Describe(present)
	return survey
}
