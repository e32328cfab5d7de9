--[[
Renews the watermark that a process keeps on this server. If the watermark is older than the
confirmed one, or the run ID of the server has changed, the watermark is left as it is, so that the
process finds it again if this reply is lost. `loss-status.ts` draws the conclusions.

KEYS[1]  sorted set of processes by the time of their watermark, in Unix ms

ARGV[1]  name of the process
ARGV[2]  time of the last watermark that the server has confirmed, or 0
ARGV[3]  ID of the run of the server that has confirmed it, or an empty string
ARGV[4]  age in ms at which the watermarks of other processes are removed

Reply    [1] time of the watermark before this call, or 0
         [2] time of the watermark after this call, or 0
         [3] time of the server
         [4] ID of this run of the server, or an empty string if INFO is not permitted
         [5] '1' if the server writes an AOF
         [6] 1 if the watermark was not renewed, and the server has been a primary since its start
]]
--- @include "renew_watermark"

return renew_watermark(KEYS[1], 0)
