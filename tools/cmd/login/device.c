/* tools/cmd/login/device.c: see device.h. */
#include "device.h"

#include <unistd.h>

#include "proof.h"
#include "tools/cmd/progress.h"

enum { INTERVAL_S = 5, SLOW_DOWN_S = 5, WAIT_MAX_S = 3600 };

static struct provider_answer ask_for_code(json_t *login, const char *scopes, const struct proof *proof)
{
	json_t *form = json_pack("{sossss}", "scope", provider_scope(scopes), "code_challenge", proof->challenge,
				 "code_challenge_method", "S256");
	return provider_post(login, "device_authorization_endpoint", form);
}

/* Google refuses offline_access, and gives a refresh token without it. The discovery document cannot decide this, because a provider
 * need not list every scope that it supports. */
static struct provider_answer begin(json_t *login, const struct proof *proof)
{
	if (cli_text(login, "scopes")[0])
		return ask_for_code(login, cli_text(login, "scopes"), proof);

	struct provider_answer a = ask_for_code(login, "openid,email,offline_access", proof);
	return strcmp(a.error, "invalid_scope") == 0 ? ask_for_code(login, "openid,email", proof) : a;
}

/* Some providers send numbers as text. */
static unsigned seconds_of(const json_t *device, const char *key, unsigned otherwise)
{
	double seconds = json_number_value(json_object_get(device, key)) + strtod(cli_text(device, key), NULL);
	return seconds >= 1 ? (unsigned)MIN_OF(seconds, (double)WAIT_MAX_S) : otherwise;
}

static struct provider_answer await_approval(const struct cli *cli, json_t *login, const json_t *device, const struct proof *proof)
{
	unsigned interval = seconds_of(device, "interval", INTERVAL_S);
	uint64_t end_ms = clock_ms() + seconds_of(device, "expires_in", WAIT_MAX_S) * 1000ull;
	if (args_given(&cli->args, "timeout"))
		end_ms = MIN_OF(end_ms, clock_ms() + (uint64_t)cli->timeout_ms);

	while (clock_ms() + interval * 1000ull <= end_ms) {
		(void)sleep(interval);
		json_t *form = json_pack("{ssssss}", "grant_type", "urn:ietf:params:oauth:grant-type:device_code", "device_code",
					 cli_text(device, "device_code"), "code_verifier", proof->verifier);
		struct provider_answer a = provider_post(login, "token_endpoint", form);
		if (a.passing || strcmp(a.error, "slow_down") == 0)
			interval += SLOW_DOWN_S;
		else if (strcmp(a.error, "expired_token") == 0) /* the provider's time for the code began before ours */
			break;
		else if (strcmp(a.error, "authorization_pending") != 0)
			return a;
	}
	return (struct provider_answer){ .passing = true, .why = "the code was not confirmed in time; run hillock login again" };
}

/* The link with the code in it is the most convenient. verification_url is Google's name. */
static const char *page_of(const json_t *device)
{
	static const char *const names[] = { "verification_uri_complete", "verification_uri", "verification_url" };
	for (size_t i = 0; i < COUNT_OF(names); i++)
		if (cli_text(device, names[i])[0])
			return cli_text(device, names[i]);
	return NULL;
}

struct provider_answer device_flow(const struct cli *cli, json_t *login)
{
	const struct proof proof = proof_make();
	struct provider_answer a = begin(login, &proof);
	json_t *device = a.body;
	if (!device)
		return a;

	const char *page = page_of(device);
	if (page && cli_text(device, "user_code")[0]) {
		char text[1024];
		(void)snprintf(text, sizeof text, "open %.800s and confirm the code %.64s", page, cli_text(device, "user_code"));
		cli_say("%s", make_printable(text));
		a = await_approval(cli, login, device, &proof);
	} else {
		a = (struct provider_answer){ .why = "the provider's answer has no verification_uri or no user_code" };
	}

	json_decref(device);
	return a;
}
