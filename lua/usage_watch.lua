--[[
Finds out whether Redis may have lost usage, and stores such losses. A process calls it before it
sends or reports usage, and each of its heartbeats does the same. There are two signs of a loss: the
previous call of the process has left no trace, or the data was written by another server process,
which needs no witness among the instances.

KEYS[1]  sorted set of processes by the time of their last call
KEYS[2]  sorted set of losses by the time at which they were noticed. The member `period <name>`
         affects one period; `between <from> <to>` affects what was written between two times.
KEYS[3]  time since which this Redis holds usage
KEYS[4]  run ID of the server at the last call, followed by 1 with AOF and by 0 without

ARGV[1]  name of the process
ARGV[2]  the time; all times are in Unix ms
ARGV[3]  [1] of the last reply to the process, or 0
ARGV[4]  [2] of the last reply to the process, or the time
ARGV[5]  number of losses that the process knows
then for each loss that may not be stored:
         its member
         its time

Reply    [1] the time that is stored for this call
         [2] the time since which usage is counted
         [3] 'rollback' or 'restart' if this call has found a loss, 'new' for the first use of this
             Redis, otherwise ''
         [4] '1' with AOF, '0' without, '' if INFO is not available
         [5] the member and the time of each loss; absent if the process knows all losses
]]
--- @include "watch_usage"

return watch_usage(0, 0)
