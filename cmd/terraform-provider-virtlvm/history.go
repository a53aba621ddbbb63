package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// history is what the private state of a resource says about its earlier configurations.
type history struct {
	// Version is 0 for the state of release 0.3.0.
	Version int `json:"version"`
	// Imported is set for an object whose arguments at creation are unknown.
	Imported bool `json:"-"`
	// DisksListed is set once a configuration that lists the guest's disks was applied.
	DisksListed bool `json:"disks_listed,omitempty"`
	// Pinned are the MAC addresses that the configuration has specified.
	Pinned []string `json:"pinned,omitempty"`
	// Removed has digests of the creation arguments that have left the configuration.
	Removed map[string]string `json:"removed,omitempty"`
}

// Keys of the private state.
const (
	importedKey = "imported"
	historyKey  = "history"
	priorKey    = "prior" // see predecessor
)

const historyVersion = 1

type privateState interface {
	GetKey(ctx context.Context, key string) ([]byte, diag.Diagnostics)
	SetKey(ctx context.Context, key string, value []byte) diag.Diagnostics
}

func readPrivate[T any](ctx context.Context, p privateState, key string, d *diag.Diagnostics) (value T) {
	text, problems := p.GetKey(ctx, key)
	d.Append(problems...)
	if text == nil {
		return value
	}
	if err := json.Unmarshal(text, &value); err != nil {
		d.AddError("Cannot read the private state", err.Error())
	}
	return value
}

func readHistory(ctx context.Context, p privateState, d *diag.Diagnostics) history {
	h := readPrivate[history](ctx, p, historyKey, d)
	h.Imported = readPrivate[bool](ctx, p, importedKey, d)
	return h
}

func (h history) write(ctx context.Context, p privateState) diag.Diagnostics {
	h.Version = historyVersion
	return p.SetKey(ctx, historyKey, encode(h))
}

// creationArgs are the arguments that count only when an object is created, in a form in which equal means the same.
type creationArgs map[string]types.String

func digest(v types.String) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(v.ValueString()))) }

func (h *history) noteRemoved(prior, next creationArgs) {
	if h.Removed == nil {
		h.Removed = map[string]string{}
	}
	for name, v := range next {
		if !v.IsNull() {
			delete(h.Removed, name)
		} else if known(prior[name]) {
			h.Removed[name] = digest(prior[name])
		}
	}
}

// assumed returns those of the named arguments that get their first value after an import, which changed takes on trust.
func (h history) assumed(prior, next creationArgs, names ...string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return !h.Imported || !prior[name].IsNull() || !known(next[name]) })
}

// changed returns the arguments that ask for another object. A removal does not, and neither does a default that is spelled out,
// or the first value after an import.
func (h history) changed(prior, next creationArgs, defaults map[string]string) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(next)) {
		var same bool
		switch v := next[name]; {
		case v.IsNull():
			same = true
		case !prior[name].IsNull():
			same = v.Equal(prior[name])
		case h.Removed[name] != "":
			same = known(v) && digest(v) == h.Removed[name]
		default:
			same = h.Imported || known(v) && v.ValueString() == defaults[name]
		}
		if !same {
			names = append(names, name)
		}
	}
	return names
}
