package deps

import "virtlvm/internal/cluster/record"

// Records returns the store of guest records on the shared storage.
func (d Deps) Records() record.Store { return record.Store{Engine: d.Engine, Root: d.Resolver.Root} }
