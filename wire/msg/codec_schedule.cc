// wire/msg/codec_schedule.cc: schedules in REQUEST.spec and REPLY.specs: a FlatBuffer of its own inside of them.
// In the flow: frame -> VERIFY -> administration, and back out. Invariants stand in codec.cc.
#include "codec_tables.hh"
extern "C" {
#include "check.h"
}

static_assert(sizeof(struct zone_change) == sizeof(hw::ZoneChange), "the same layout");

static enum err read(const hw::ScheduleInfo *m, struct schedule_info *out, char *text)
{
	if (count_of(m->zone()) > ZONE_CHANGES_MAX)
		return msg_refuse(text, ERR_TOO_BIG, "ScheduleInfo.zone: %u changes are over the limit of %d", count_of(m->zone()),
				  int(ZONE_CHANGES_MAX));
	read_schedule_info(m, out);
	return ERR_OK;
}

static enum err check_zone(const struct schedule_info *s, char text[128])
{
	for (uint32_t i = 0; i < s->zone_count; i++) {
		int64_t from = s->zone[i].from_s, offset = s->zone[i].offset_s;
		bool ascending = i == 0 || from > s->zone[i - 1].from_s;
		if (!ascending || from < -(int64_t(1) << 40) || from > int64_t(1) << 40 || offset < -86400 || offset > 86400)
			return msg_refuse(text, ERR_INVALID_INPUT, "ScheduleInfo.zone[%u]: not ascending or out of range", i);
	}
	return ERR_OK;
}

static enum err check_values(const struct schedule_info *s, char text[128])
{
	struct cron cron;
	struct task_head head;
	enum err e = check_length("ScheduleInfo.name", s->name, LIMIT_NAME_BYTES, text);
	if (e == ERR_OK)
		e = check_length("ScheduleInfo.zone_name", s->zone_name, LIMIT_NAME_BYTES, text);
	if (e == ERR_OK)
		e = check_length("ScheduleInfo.cron", s->cron, LIMIT_NAME_BYTES, text);
	if (e == ERR_OK)
		e = check_length("ScheduleInfo.head", s->head, LIMIT_HEAD_BYTES, text);
	if (e == ERR_OK)
		e = check_length("ScheduleInfo.payload", s->payload, SCHEDULE_BYTES_MAX, text);
	if (e == ERR_OK && (s->overlap >= OVERLAPS || s->misfire >= MISFIRES))
		e = msg_refuse(text, ERR_INVALID_INPUT, "ScheduleInfo: overlap %u or misfire %u is not one of the values", s->overlap,
			       s->misfire);
	if (e == ERR_OK && s->cron.len > 0)
		e = cron_parse(s->cron, &cron, text);
	if (e == ERR_OK && s->head.len > 0)
		e = task_head_decode(s->head, &head, text);
	return e == ERR_OK ? check_zone(s, text) : e;
}

extern "C" enum err schedule_info_decode(struct span bytes, struct schedule_info *out, char text[128])
{
	enum err e = verify_and_read<hw::ScheduleInfo>(bytes, "ScheduleInfo", out, text, read);
	return e == ERR_OK ? check_values(out, text) : e;
}

extern "C" void schedule_info_encode(struct buf *out, const struct schedule_info *s)
{
	append_table(out, write_schedule_info, s);
}
