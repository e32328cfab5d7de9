--[[
Exchanges the known losses of usage with a process, and tracks what may become a loss. A process
calls this script before it sends or reports usage, and each of its heartbeats does the same.

A process is unaccounted for if it stops calling without signing off, or cannot store its usage. It
may have crashed, or only be cut off, so it clears its entry when it has delivered its usage. An
outage thus leaves no mark. Entries that stay for an hour are recorded as a loss.

A watermark shows a loss only to its own process, and the process that wrote the lost usage may have
ended. So if another server has taken over without continuing the AOF, the usage since the last call
is a suspected loss, and all processes that were live at that call become pending.

A pending process stores the losses that its watermark and its batches show, and then acknowledges
the new server. When all processes have done so, the suspected loss is cleared. It is recorded as a
loss if no process was live, or if a process is still pending at the deadline.

KEYS[1]  sorted set of live processes by the server's time of their last call; 0 while pending
KEYS[2]  sorted set of losses by the time at which they were noticed. The member `period <name>`
         affects one period; `between <from> <to>` affects what was written between two times.
         `acknowledged <name> <loss>` ends a loss for one period. A later loss of that period is
         `period <number> <name>`, with a number from 2. Older versions keep and ignore both.
KEYS[3]  time since which this Redis holds usage
KEYS[4]  sorted set with one member: the run ID of the server at the last call, followed by 1 with
         AOF and by 0 without. Its score is the time of that call.
KEYS[5]  sorted set with the times `from`, `to` and `deadline` of the suspected loss
KEYS[6]  sorted set with the times `from <process>` and `to <process>` of unaccounted processes

ARGV[1]  name of the process
ARGV[2]  the time; all times are in Unix ms
ARGV[3]  for how many ms after its last call a process is live
ARGV[4]  ID of the run of the server that the process acknowledges, or an empty string
ARGV[5]  [1] of the last reply to the process, or the time
ARGV[6]  number of losses that the process knows
ARGV[7]  for how many ms the oldest unsent usage of the process has waited, or -1 to sign off
then for each loss that may not be stored:
         its member
         its time

Reply    [1] the time since which usage is counted
         [2] 'unacknowledged' if this call has recorded the suspected loss as a loss, 'new' for the
             first use of this Redis, otherwise ''
         [3] '1' with AOF, '0' without, '' if INFO is not available
         [4] `from` and `to` of the suspected loss; empty if there is none
         [5] the first and the last time of KEYS[6]; empty if all processes are accounted for
         [6] the member and the time of each loss; absent if the process knows all losses
]]
--- @include "watch_usage"

return watch_usage(0, 0)
