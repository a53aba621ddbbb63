package schedule

import (
	"sync"

	"virtlvm/internal/api"
)

// refusals remembers why requests were not accepted. The journal has no row for those, so without this they would be submitted
// again in each round, and their command would never end. A restarted daemon tries each once more.
type refusals struct {
	mu      sync.Mutex
	reasons map[string]map[string]api.Text // by the key of the command, and then by that of the attempt
}

func (r *refusals) add(commandKey, attemptKey string, reason api.Text) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.reasons == nil {
		r.reasons = map[string]map[string]api.Text{}
	}
	if r.reasons[commandKey] == nil {
		r.reasons[commandKey] = map[string]api.Text{}
	}
	r.reasons[commandKey][attemptKey] = reason
}

func (r *refusals) find(commandKey, attemptKey string) (api.Text, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	reason, found := r.reasons[commandKey][attemptKey]
	return reason, found
}

func (r *refusals) forget(commandKey string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	delete(r.reasons, commandKey)
}
