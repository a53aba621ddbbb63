package engine

import (
	"context"
	"log/slog"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
	"virtlvm/internal/base/model"
	"virtlvm/internal/engine/env"
	"virtlvm/internal/libvirt/domain"
)

func TestWorkerFailureShortensTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, began := New(Deps{Now: time.Now}), time.Now()
		workers := env.NewWorkers(e.Env)
		workers.Go(t.Context(), "vg", func(context.Context) {
			time.Sleep(5 * time.Second)
			e.Health.SetPending(model.VolumeID{}, api.Unwanted{Volume: "vg/a"}, nil)
		})
		kicked, pending := e.wait(t.Context(), workers, began.Add(time.Minute), time.Second)
		assert.False(t, kicked)
		assert.True(t, pending)
		assert.Equal(t, 6*time.Second, time.Since(began))
	})
}

func TestComponentsAreWiredAfterTheirDependencies(t *testing.T) {
	e := reflect.ValueOf(New(Deps{Now: time.Now, Log: slog.Default(), Disks: &domain.Walker{}})).Elem()
	for field, component := range e.Fields() {
		if component.Kind() != reflect.Pointer {
			continue
		}
		for _, dep := range reflect.VisibleFields(field.Type.Elem()) {
			if dep.IsExported() && dep.Type.Kind() == reflect.Pointer {
				assert.False(t, component.Elem().FieldByIndex(dep.Index).IsNil(), "%s.%s", field.Name, dep.Name)
			}
		}
	}
}
