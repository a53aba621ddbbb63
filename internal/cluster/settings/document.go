// Package settings keeps the settings of the cluster, which config.Settings declares.
//
// The record of the cluster has the values from `cluster set`, and those that each host's virtlvm.toml sets, so that they count
// while that host is down. Each host keeps a copy of what it has last read. Only a deletion reads the record before it decides.
package settings

import (
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/cluster/record"
	"virtlvm/internal/config"
)

// Document is the section of the cluster's record.
type Document struct {
	Version int                      `json:"version"`
	Values  config.Values            `json:"values"`
	Hosts   map[string]config.Values `json:"hosts"`
}

var section = record.Section[Document]{
	Document: model.SectionSettings, What: "settings of the cluster", KeepsUnknown: true,
	New: func(record.Record) *Document {
		return &Document{Version: model.SectionSettings.Version, Values: config.Values{}, Hosts: map[string]config.Values{}}
	},
	Empty: (*Document).isEmpty,
}

func (d *Document) isEmpty() bool { return len(d.Values)+len(d.Hosts) == 0 }

// Equal reports whether two documents have the same values.
func (d *Document) Equal(other *Document) bool {
	return maps.Equal(d.Values, other.Values) && maps.EqualFunc(d.Hosts, other.Hosts, maps.Equal)
}

// Clone returns a document whose Values and Hosts can be changed.
func (d *Document) Clone() *Document {
	clone := section.New(record.Record{})
	maps.Copy(clone.Values, d.Values)
	maps.Copy(clone.Hosts, d.Hosts)
	return clone
}

// setHost replaces the values of a host.
func (d *Document) setHost(host string, values config.Values) {
	delete(d.Hosts, host)
	if len(values) > 0 {
		d.Hosts[host] = values
	}
}

// competitors returns all values that somebody has set.
func (d *Document) competitors() []config.Values {
	return slices.AppendSeq([]config.Values{d.Values}, maps.Values(d.Hosts))
}

// describe lists all settings, with the values that they have in a configuration.
func (d *Document) describe(effective *config.Config) []api.ClusterSetting {
	var all []api.ClusterSetting
	for _, s := range config.Settings {
		row := api.ClusterSetting{
			Name: s.Name, Description: s.Text, Value: s.Of(effective), Default: s.Default(), Cluster: d.Values[s.Name], Key: s.Key,
			Hosts: map[string]string{},
		}
		for host, values := range d.Hosts {
			if value, isSet := values[s.Name]; isSet {
				row.Hosts[host] = value
			}
		}
		all = append(all, row)
	}
	return all
}
