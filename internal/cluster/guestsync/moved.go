package guestsync

import (
	"virtlvm/internal/cluster/statesync"
)

// VariablesChange has moved to package statesync.
//
//go:fix inline
type VariablesChange = statesync.VariablesChange
