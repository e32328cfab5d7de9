--[[
Stores or reads the labels of expired customers.

KEYS     the label of each customer

ARGV     none to read the labels. To store them:
ARGV[1]  how long they are kept, in ms
then the label of each customer

Reply    when reading, a list with each label, or '' for a customer without one
]]
local labels = {}
for at = 1, #KEYS do
  if #ARGV == 0 then
    labels[at] = redis.call('GET', KEYS[at]) or ''
  else
    redis.call('SET', KEYS[at], ARGV[at + 1], 'PX', ARGV[1])
  end
end
return labels
