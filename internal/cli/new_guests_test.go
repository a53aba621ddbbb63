package cli

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"virtlvm/internal/api"
)

func TestSeveralNewGuestsGetConsecutiveAddresses(t *testing.T) {
	f := newFakeCluster(t)
	for _, command := range []string{"guest create a b c --pxe", "guest clone vm1 a b c"} {
		succeed(t, command+" --ip 10.0.0.8/24,2001:db8::9/64 --gateway 10.0.0.1 --tag web --ha --start --plan")
		request := f.lastRequest()
		assert.Contains(t, request, `"name":"c"`)
		assert.Contains(t, request, `"ha":true,"start":true,"tags":["web"],"ips":["10.0.0.10/24","2001:db8::b/64"],"gateways":["10.0.0.1"]`)

		for options, message := range map[string]string{
			"--ip 10.0.0.253/24":                      "cannot give guest c the next address",
			"--ip 10.0.0.8/24 --gateway 10.0.0.9":     "cannot give guest b the next address",
			"--ip=":                                   "must not be empty",
			"--gateway 10.0.0.1":                      "require --ip",
			"--network default,mac=52:54:00:00:00:01": "the same MAC address",
			"a": "specified twice",
		} {
			code, out := execute(command + " " + options)
			assert.Equal(t, api.ExitUsage, code, options)
			assert.Contains(t, out, message)
			assert.NotContains(t, f.lastRequest(), "POST", options)
		}
	}

	f.respond(api.RouteCommandPlan, api.NewError(api.KindInUse, "it exists"))
	code, out := execute("guest clone vm1 a b")
	assert.NotZero(t, code, out)
	assert.False(t, isSubmission(f.lastRequest()))
}
