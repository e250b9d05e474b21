-- Describes the key's owner.
return value and busy() or reply('free')
