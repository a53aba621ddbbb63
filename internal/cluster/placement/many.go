package placement

import (
	"context"

	"virtlvm/internal/base/model"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/libvirt/prereq"
)

// forGuests returns the Local for one evaluation. For many guests, it lists each of their VGs and the records only once.
func (l Local) forGuests(count int) Local {
	const few = 4
	if count <= few || l.Inventory == nil {
		return l
	}
	l.Host.Engine = &listedOnce{Engine: l.Host.Engine, list: l.Inventory, isListed: map[string]bool{}, byName: map[string]model.Volume{}}
	if l.Tagged == nil {
		return l
	}
	records := map[string][]model.Volume{} // volumesOf needs only those of registered guests
	for _, v := range l.Tagged(model.TagRegistered) {
		uuid, _ := v.HasTagOf(model.TagRecord)
		records[model.TagRecord+uuid] = append(records[model.TagRecord+uuid], v)
	}
	l.Tagged = func(tag string) []model.Volume { return records[tag] }
	return l
}

// listedOnce is an Engine that keeps the volumes of each VG in which a lookup has succeeded. Only one goroutine may use it.
type listedOnce struct {
	prereq.Engine
	list     func(ctx context.Context, vg string) ([]model.Volume, error)
	isListed map[string]bool
	byName   map[string]model.Volume
}

// Lookup leaves every error to the Engine.
func (e *listedOnce) Lookup(ctx context.Context, name string) (model.Volume, error) {
	if v, isKnown := e.byName[name]; isKnown {
		return v, nil
	}
	v, err := e.Engine.Lookup(ctx, name)
	if err != nil || e.isListed[v.VG] {
		return v, err
	}

	e.isListed[v.VG] = true
	all, err := e.list(ctx, v.VG)
	tolerate.Log(ctx, "list the volumes of "+v.VG, err) // each is then looked up
	for _, other := range all {
		e.byName[other.Name()] = other
	}
	return v, nil
}
