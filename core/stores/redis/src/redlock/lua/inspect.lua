-- Describes the key's owner.
return (value or has_wrong_type()) and busy() or reply('free')
