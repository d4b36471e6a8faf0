/* A program in C++ that has functions of the library as values, also those that are named like a struct. For scenarios_compat.py. */
#include <hillock.h>
#include <cstring>
#include <functional>
static void answer(struct hlk *, struct hlk_call *call, void *) { hlk_answer(call, "42", 2); }
static void take(struct hlk *, const struct hlk_answer *a, void *ctx)
{
	*static_cast<bool *>(ctx) = a->size == 2 && !std::memcmp(a->data, "42", 2);
}

int main()
{
	decltype(&hlk_connect) connect = &hlk_connect;
	std::function<decltype(hlk_call)> call = ::hlk_call;
	struct hlk *c;
	bool good = false;
	if (connect("mock://", 1000, &c, nullptr) != HLK_OK)
		return 1;
	struct hlk_serve_options serve = {};
	serve.type = "math.v1.Add";
	serve.call = answer;
	struct hlk_call_options options = {};
	options.service = "math.v1.Add";
	if (hlk_serve(c, &serve, nullptr) != HLK_OK || call(c, &options, "41", 2, take, &good, nullptr) != HLK_OK)
		return 2;
	for (int i = 0; i < 100 && !good; i++)
		hlk_run(c, 10);
	hlk_close(c, 0);
	return good ? 0 : 3;
}
